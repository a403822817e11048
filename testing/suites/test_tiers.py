"""Goal: tiers.py finds each kind of test that is in no tier. Method: one change at a time to a small repository without findings."""

import unittest

from tiers import RELEASES, SCENARIOS, SUITES, check

SCRIPT = 'if __name__ == "__main__":\n    main()\n'
FILES = {
    ".ci/run": "source .ci/steps.sh\n",
    ".ci/steps.sh": f"pytest {SUITES}\npython3 -m unittest discover --start-directory sdk/python/tests\n",
    SUITES: 'run("testing/a/run.sh", "kill")\nrun("carnax-acceptance", "many-topics")\nrun("cargo bench --bench limits")\n',
    "testing/a/run.sh": 'python3 "$here/main.py" "$@"\n',
    "testing/a/main.py": 'from harness import servers\nimportlib.import_module("part")\nparser.add_argument("fault", choices=["kill"])\n' + SCRIPT,
    "testing/a/part.py": "",
    "testing/harness/__init__.py": "",
    "testing/harness/servers.py": "",
    "sdk/python/tests/test_client.py": "",
    SCENARIOS: "pub enum Scenario {\n    /// Kill servers\n    Chaos,\n    ManyTopics,\n}\n",
    "testing/acceptance/tests/main.rs": 'run(Scenario::Chaos);\n#[ignore = "slow"]\nfn slow_a() {}\n#[ignore = "needs Java"]\nfn b() {}\n',
    "core/benches/limits.rs": "",
    RELEASES: "abc 0.1\n",
    "testing/acceptance/tests/released/abc/answers.ndjson": "",
}


class Tiers(unittest.TestCase):
    def assert_finds(self, additions: dict[str, str], *names: str) -> None:
        """Puts each text at the start of its file."""
        files = FILES | {path: text + FILES.get(path, "") for path, text in additions.items()}
        self.assertEqual(check(files, {}), [f"in no tier: {name}" for name in names])

    def test_a_complete_repository_has_no_findings(self) -> None:
        self.assert_finds({})

    def test_new_files_are_found(self) -> None:
        inside = ["testing/b/main.py", "testing/b/run.sh", "testing/a/scenario.py"]
        outside = ["infra/test_plan.py", "sdk/python/tests/more/test_a.py", "sdk/a.test.ts", "infra/a.tftest.hcl", "core/benches/speed.rs"]
        for path in inside + outside:
            with self.subTest(path):
                self.assert_finds({path: ""}, path)

    def test_a_runner_finds_its_new_files(self) -> None:
        self.assert_finds({"sdk/python/tests/test_new.py": ""})
        self.assertEqual(check(FILES | {".ci/steps.sh": f"pytest {SUITES}\n"}, {}), ["in no tier: sdk/python/tests/test_client.py"])

    def test_comments_and_imports_start_no_script(self) -> None:
        for path, text in [
            (SUITES, '"""testing/a/new.py"""\n# testing/a/new.py\n'),
            ("testing/a/run.sh", "true # testing/a/new.py\n"),
            ("testing/acceptance/tests/main.rs", '// "testing/a/new.py"\n'),
            ("testing/a/main.py", "import new\n"),
        ]:
            with self.subTest(path):
                self.assert_finds({"testing/a/new.py": SCRIPT, path: text}, "testing/a/new.py")
        self.assert_finds({"testing/a/new.py": SCRIPT, "testing/acceptance/tests/main.rs": 'python("../a/new.py");\n'})

    def test_scripts_that_only_start_each_other_are_found(self) -> None:
        self.assert_finds({"testing/b/a.sh": "testing/b/b.sh", "testing/b/b.sh": "testing/b/a.sh"}, "testing/b/a.sh", "testing/b/b.sh")

    def test_a_new_choice_of_a_script_is_found(self) -> None:
        arguments = 'MORE = {"pause": 1}\nparser.add_argument("other", choices=["kill", *MORE])\nparser.add_argument("--only", choices=["x"])\n'
        self.assert_finds({"testing/a/main.py": arguments}, "testing/a/main.py pause")

    def test_a_new_scenario_is_found(self) -> None:
        files = FILES | {SCENARIOS: FILES[SCENARIOS].replace("Chaos,", "Chaos,\n    FullDisk,")}
        self.assertEqual(check(files, {}), ["in no tier: carnax-acceptance full-disk"])

    def test_an_ignored_test_is_found_unless_something_names_it(self) -> None:
        for attribute in ["#[ignore]", '#[ignore = "large"]']:
            test = f"{attribute}\nasync fn huge() {{}}\n"
            self.assert_finds({"core/a.rs": test}, "huge")
            self.assert_finds({"core/a.rs": test, SUITES: 'run("cargo", "test", "huge")\n'})
            self.assert_finds({"core/a.rs": test + 'start("a::huge");\n'})

    def test_a_rust_file_is_found_unless_cargo_compiles_it(self) -> None:
        package = {"core/Cargo.toml": "[package]\n", "core/tests/a.rs": "#[test]\n"}
        self.assert_finds(package)
        self.assert_finds(package | {"core/Cargo.toml": "[package]\nautotests = false\n"}, "core/tests/a.rs")
        self.assert_finds(package | {"core/tests/a/b.rs": "#[tokio::test]\n"}, "core/tests/a/b.rs")
        self.assert_finds(package | {"core/tests/a/b.rs": "#[tokio::test]\n", "core/tests/a.rs": "mod b;\n"})

    def test_a_release_without_data_is_found(self) -> None:
        self.assert_finds({RELEASES: "def 0.2\n"}, "the data of version 0.2")

    def test_an_exception_is_accepted_only_while_it_is_needed(self) -> None:
        self.assertEqual(check(FILES | {"testing/tool.sh": ""}, {"testing/tool.sh": "a tool"}), [])
        self.assertEqual(check(FILES | {"testing/tools/a.sh": "", "testing/tools/b.sh": ""}, {"testing/tools/*": "tools"}), [])
        self.assertEqual(check(FILES, {"testing/a/run.sh": "a tool"}), ["obsolete entry of NOT_TESTS: testing/a/run.sh"])


if __name__ == "__main__":
    unittest.main()
