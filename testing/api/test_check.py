"""The check finds breaking changes of a small crate, and accepts compatible ones."""

import tempfile
import unittest
from pathlib import Path

import check
from listing import Promise

SOURCE = """
macro_rules! codes { ($($name:ident)*) => { pub enum Code { $($name),* } } }
codes!(Malformed Conflict);
mod private { #[derive(Clone)] pub struct Closed { pub size: u8 } }
pub use private::Closed;
#[non_exhaustive] pub struct Response { pub count: u16 }
pub struct Client(u32);
impl Client { pub fn send(&self, topic: &str) {} }
pub trait Listener { fn assigned(&self); }
"""
# The text, its replacement, and the item that breaks.
CHANGES = [
    ("Conflict", "Conflict Gone", "Code"),
    ("size: u8", "size: u8, pub more: bool", "Closed"),
    ("size: u8", "size: u8, hidden: bool", "Closed"),
    ("#[derive(Clone)]", "#[derive(Clone)] #[non_exhaustive]", "Closed"),
    ("#[derive(Clone)]", "", "Closed"),
    ("count: u16", "count: u64", "Response"),
    ("(u32)", "(std::rc::Rc<u32>)", "Client"),
    ("&str", "String", "Client::send"),
    ("pub fn send", "fn send", "Client::send"),
    ("fn assigned(&self);", "fn assigned(&self); fn revoked(&self);", "Listener"),
    ("pub trait", "pub struct New { pub size: u8 } pub trait", "New"),
    ("count: u16", "count: u16, pub more: bool", None),
    ("fn assigned(&self);", "fn assigned(&self); fn revoked(&self) {}", None),
    ("private", "moved", None),
    ("pub trait", "pub mod types { pub use crate::Closed; } pub trait", None),
]


def describe(source: str) -> set[Promise]:
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "lib.rs")
        file.write_text(source, encoding="utf-8")
        return check.describe("example", file, {}, set())


class Changes(unittest.TestCase):
    def test_only_breaking_changes_are_violations(self) -> None:
        promises = describe(SOURCE)
        released = check.released_in(check.format_listing(promises | {("example::unreleased", "fn()")}, promises))
        for text, replacement, broken in CHANGES:
            with self.subTest(text=text, replacement=replacement):
                self.assertIn(text, SOURCE)
                found = check.violations(describe(SOURCE.replace(text, replacement)), released)
                self.assertEqual({line.split()[0] for line in found}, {f"example::{broken}"} if broken else set())


if __name__ == "__main__":
    unittest.main()
