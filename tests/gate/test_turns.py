"""Runs of CI on a simulated clock, the real parts, and the base of a change in real clones."""

import os
import tempfile
import unittest
from pathlib import Path

from turns import (
    BUILD_MINUTES,
    DEADLINE_OF_OLDEST,
    QUICK_MINUTES,
    Checkout,
    Part,
    Record,
    Turns,
    read_parts,
    read_records,
    succeeds,
)

ROOT = Path(__file__).resolve().parents[2]


class Runs(unittest.TestCase):
    """Runs of CI in which every part takes as long as without a cache."""

    parts: list[Part]
    # A cache spares a shared build the third-party crates.
    share_of_build = 1.0

    def setUp(self) -> None:
        self.records: dict[str, Record] = {}
        self.now = 0.0

    def ci(self, concerned: str = "", failing: str = "", offset: int = 0, quick_minutes: int = 0) -> str:
        """Returns the parts that have run."""
        taken: list[Part] = []

        def run(part: Part) -> bool:
            is_built = any(earlier.build == part.build for earlier in taken)
            self.now += 60 * (part.minutes + (0 if is_built else self.share_of_build * BUILD_MINUTES[part.build]))
            taken.append(part)
            return part.name != failing

        self.turns = Turns(self.records, "c0ffee", self.now, lambda: self.now, run)
        self.now += 60 * quick_minutes
        self.turns.take_all(self.parts, [part for part in self.parts if part.name in concerned.split()], offset)
        return " ".join(part.name for part in taken)


class Schedule(Runs):
    parts = [
        Part("year", "", "always", "default", 20, []),
        *(Part(name, "", "in turns", "default", 25, []) for name in "abcde"),
    ]

    def test_successive_runs_cover_all_parts(self) -> None:
        self.assertEqual([self.ci() for _ in range(3)], ["year a b", "year c d", "year e a"])

    def test_without_records_the_number_of_commits_chooses(self) -> None:
        self.assertEqual(self.ci(offset=1002), "year c d")

    def test_a_concerned_part_follows_the_oldest_one(self) -> None:
        self.assertEqual([self.ci(concerned="d") for _ in range(5)], [f"year {oldest} d" for oldest in "abcea"])

    def test_a_part_marked_next_precedes_a_concerned_one(self) -> None:
        self.parts = [*self.parts, Part("slow", "", "next", "default", 10, [])]
        self.assertEqual(self.ci(concerned="d"), "year a slow")

    def test_only_the_first_part_with_a_build_pays_for_it(self) -> None:
        self.parts = [Part(name, "", "in turns", "engines", 24, []) for name in "abc"]
        self.assertEqual(self.ci(), "a b")

    def test_a_failed_part_and_a_mandatory_one_are_never_deferred(self) -> None:
        self.ci(failing="a")
        self.assertIn(("failed", "a in 25.0 min"), self.turns.outcomes)
        self.assertEqual([self.ci(quick_minutes=69), self.ci(quick_minutes=69)], ["year a", "year"])

    def test_a_deferred_part_is_reported_with_its_last_pass(self) -> None:
        self.ci()
        self.ci()
        self.assertEqual(
            self.turns.outcomes[3:5],
            [
                ("deferred", "e, which needs about 25 min; no pass is on record"),
                ("deferred", "a, which needs about 25 min; it last passed on 1970-01-01 with c0ffee"),
            ],
        )

    def test_records_with_other_fields_are_read(self) -> None:
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "turns.json")
        path.write_text('{"a": {"commit": "c0ffee", "at": 7, "deferrals": 2}}')
        self.assertEqual(read_records(path), {"a": Record("c0ffee", 7)})

    def test_a_command_that_hangs_fails(self) -> None:
        self.assertEqual([succeeds(["true"], 60), succeeds(["false"], 60)], [True, False])
        self.assertFalse(succeeds(["sleep", "infinity"], 0))


class RealParts(Runs):
    parts = read_parts(ROOT)
    in_ci = {part.name for part in parts} - {"kubernetes"}

    def test_each_has_a_script_and_names_files_that_exist(self) -> None:
        for part in self.parts:
            with self.subTest(part.name):
                self.assertTrue(os.access(ROOT / "tests/parts" / part.name / "run", os.X_OK))
                self.assertIn(part.in_ci, ["always", "next", "in turns", "by hand"])
                self.assertEqual([path for path in part.concerns if not any(ROOT.glob(f"{path.rstrip('*')}*"))], [])

    def test_the_promise_to_programs_is_always_checked(self) -> None:
        self.assertIn("interfaces", self.ci(quick_minutes=DEADLINE_OF_OLDEST).split())

    def test_each_runs_within_twenty_runs_whatever_the_changes_concern(self) -> None:
        self.share_of_build = 2 / 3  # the records are in a cache
        for concerned in ["", " ".join(self.in_ci), *self.in_ci]:
            self.setUp()
            runs = [self.ci(concerned, quick_minutes=QUICK_MINUTES * 2 // 3).split() for _ in range(80)]
            for first in range(len(runs) - 20):
                starved = self.in_ci.difference(*runs[first : first + 20])
                self.assertEqual(starved, set(), f"from run {first}, if the changes concern `{concerned}`")

    def test_without_a_cache_each_has_its_turn_and_every_run_ends_in_time(self) -> None:
        taken = set()
        for commits in range(len(self.parts)):
            self.setUp()
            taken.update(self.ci(offset=commits, quick_minutes=QUICK_MINUTES).split())
            self.assertLessEqual(self.turns.minute(), DEADLINE_OF_OLDEST)
        self.assertEqual(taken, self.in_ci)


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
