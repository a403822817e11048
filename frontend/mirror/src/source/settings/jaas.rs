//! Parses the value of `sasl.jaas.config`: `MODULE FLAG NAME=VALUE … ;`, with the quotes and comments of Java's
//! `StreamTokenizer`.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

pub(super) struct Jaas {
    /// Without its package, which some programs change.
    pub(super) module: String,
    pub(super) options: BTreeMap<String, String>,
}

enum Token {
    Text(String),
    Equals,
    End,
}

impl Jaas {
    /// `None` unless the text has exactly one module.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let tokens = tokens(text)?;
        let [Token::Text(module), Token::Text(flag), rest @ .., Token::End] = tokens.as_slice() else {
            return None;
        };
        let mut options = BTreeMap::new();
        for option in rest.chunks(3) {
            let [Token::Text(name), Token::Equals, Token::Text(value)] = option else { return None };
            options.insert(name.clone(), value.clone());
        }
        let module = module.rsplit('.').next()?.to_owned();
        FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag)).then_some(Self { module, options })
    }
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let (mut tokens, mut chars) = (Vec::new(), text.chars().peekable());
    while let Some(char) = chars.next() {
        match char {
            ..=' ' => {}
            '=' => tokens.push(Token::Equals),
            ';' => tokens.push(Token::End),
            '"' | '\'' => tokens.push(Token::Text(quoted(&mut chars, char)?)),
            '/' if chars.next_if_eq(&'*').is_some() => {
                while chars.next()? != '*' || chars.next_if_eq(&'/').is_none() {}
            }
            '/' => while chars.next_if(|next| *next != '\n').is_some() {},
            _ => {
                let mut word = String::from(char);
                while let Some(next) = chars.next_if(|next| *next > ' ' && !"=;\"'".contains(*next)) {
                    word.push(next);
                }
                tokens.push(Token::Text(word));
            }
        }
    }
    Some(tokens)
}

fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match chars.next()? {
            char if char == quote => return Some(text),
            '\\' => escaped(chars)?,
            char => char,
        });
    }
}

fn escaped(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match chars.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            let mut code = first.to_digit(8)?;
            for _ in 0..if first <= '3' { 2 } else { 1 } {
                let Some(digit) = chars.next_if(|next| next.is_digit(8)) else { break };
                code = code * 8 + digit.to_digit(8)?;
            }
            char::from_u32(code)?
        }
        other => other,
    })
}
