"""Runs of CI on a simulated clock, the table of parts, and the base of a change in real clones."""

import re
import tempfile
import unittest
from pathlib import Path

from turns import Checkout, Part, Record, Turns, read_parts, succeeds

ROOT = Path(__file__).resolve().parents[2]
PARTS = [Part("year", "always", 40, []), *(Part(name, "in turns", 20, []) for name in "abc")]


class Schedule(unittest.TestCase):
    def setUp(self) -> None:
        self.records: dict[str, Record] = {}
        self.now = 0.0
        self.parts = PARTS

    def ci(self, concerned: str = "", failing: str = "", offset: int = 0, minutes: int = 70) -> str:
        """Returns the parts that have run."""
        taken = []

        def run(part: Part) -> bool:
            self.now += 60 * part.minutes
            taken.append(part.name)
            return part.name != failing

        self.turns = Turns(self.records, "c0ffee", self.now + 60 * minutes, lambda: self.now, run)
        self.turns.take_all(self.parts, [part for part in PARTS if part.name == concerned], offset)
        return " ".join(taken)

    def test_successive_runs_cover_all_parts(self) -> None:
        self.assertEqual([self.ci() for _ in range(4)], ["year a", "year b", "year c", "year a"])

    def test_without_records_the_number_of_commits_chooses(self) -> None:
        self.assertEqual(self.ci(offset=1001), "year c")

    def test_a_concerned_part_comes_first_but_starves_no_other(self) -> None:
        self.assertEqual([self.ci(concerned="b")[-1] for _ in range(6)], list("bbbacb"))

    def test_a_part_marked_next_precedes_the_turns_if_it_fits(self) -> None:
        self.parts = [*PARTS, Part("slow", "next", 10, [])]
        runs = [self.ci(concerned="b"), self.ci(), self.ci(minutes=49)]
        self.assertEqual(runs, ["year slow b", "year slow a", "year"])

    def test_a_failed_part_and_a_mandatory_one_are_never_deferred(self) -> None:
        self.ci(failing="a")
        self.assertIn(("failed", "a in 20.0 min"), self.turns.outcomes)
        self.assertEqual([self.ci(minutes=1), self.ci(minutes=1)], ["year a", "year"])

    def test_a_deferred_part_is_reported_with_its_last_pass(self) -> None:
        self.ci()
        self.ci()
        self.assertEqual(
            self.turns.outcomes[2:],
            [
                ("deferred", "c, which needs about 20 min; no pass is on record"),
                ("deferred", "a, which needs about 20 min; it last passed on 1970-01-01 with c0ffee"),
            ],
        )

    def test_a_command_that_hangs_fails(self) -> None:
        self.assertEqual([succeeds(["true"], 60), succeeds(["false"], 60)], [True, False])
        self.assertFalse(succeeds(["sleep", "infinity"], 0))


class Table(unittest.TestCase):
    parts = read_parts((ROOT / "CONTRIBUTING.md").read_text())

    def test_it_has_each_part_and_names_files_that_exist(self) -> None:
        script = (ROOT / "tests/all").read_text()
        names = ["check", *(part.name for part in self.parts)]
        self.assertCountEqual(re.findall(r"^part_([\w-]+)\(\)", script, re.MULTILINE), names)
        self.assertEqual([name for name in names if not re.search(rf"\n  {name}\s", script)], [], "--help lacks them")
        self.assertEqual([path for part in self.parts for path in part.paths if not any(ROOT.glob(path))], [])

    def test_the_most_important_parts_always_run(self) -> None:
        always = {part.name for part in self.parts if part.when == "always"}
        self.assertLessEqual({"compiled", "interfaces", "seeds", "upgrades", "year"}, always)


class Base(unittest.TestCase):
    def test_a_fresh_clone_begins_at_the_last_pass_or_else_at_the_release(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        origin, commits = Checkout(folder, ""), []
        origin.git("init", "--initial-branch=main")
        for name in ["released", "passed", "new"]:
            (folder / name).write_text(name)
            origin.git("add", name)
            origin.git("-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "--message", name)
            commits += origin.git("rev-parse", "HEAD")
        origin.git("clone", ".", "clone")
        clone = Checkout(folder / "clone", commits[0])
        self.assertEqual(clone.changed_since(clone.base(commits[1])), ["new"])
        for unknown in ["", "1" * 40]:
            self.assertEqual(clone.changed_since(clone.base(unknown)), ["new", "passed"])
        (clone.root / "edited").touch()
        self.assertEqual(clone.changed_since(clone.base(commits[1])), ["edited"])
