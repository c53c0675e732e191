"""binding_cases.py DIR SAME_ON_ANOTHER_MOUNT SAME_ON_A_READ_ONLY_MOUNT: the cases of paxfs.py."""

import errno
import os
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import paxfs

HERE, THERE, READ_ONLY = map(Path, sys.argv[1:])
ODD_NAME = "a b\n\udcff"


def count(view: Path) -> int:
    n = int((view / "n").read_text()) + 1
    (view / "n").write_text(str(n))
    return n


class Cases(unittest.TestCase):
    def setUp(self) -> None:
        (HERE / "n").write_text("0")

    def test_threads_on_two_mounts(self) -> None:
        with ThreadPoolExecutor(8) as pool:
            seen = pool.map(lambda place: paxfs.run(place, count), [HERE, THERE] * 20)
        self.assertEqual(sorted(seen), list(range(1, 41)))

    def test_an_exception_changes_nothing(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            paxfs.run(HERE, lambda view: count(view) // 0)
        self.assertEqual((THERE / "n").read_text(), "0")

    def test_a_conflict_names_its_paths(self) -> None:
        def overtaken(view: Path) -> None:
            (view / ODD_NAME).touch()
            (THERE / ODD_NAME).touch()

        with self.assertRaises(paxfs.Conflict) as caught:
            paxfs.run(HERE, overtaken, retries=0)
        self.assertEqual(caught.exception.paths, [f"{HERE.name}/{ODD_NAME}"])

    def test_an_exception_after_a_conflict_is_retried(self) -> None:
        def overtaken(view: Path) -> int:
            if count(view) == 1:
                (THERE / "n").write_text("10")
                raise ValueError
            return count(view)

        self.assertEqual(paxfs.run(HERE, overtaken), 12)

    def test_read_only(self) -> None:
        def overtaken(view: Path) -> int:
            count(THERE)
            return int((view / "n").read_text())

        self.assertEqual(paxfs.run(READ_ONLY, overtaken, read_only=True, retries=0), 0)
        with self.assertRaises(OSError) as caught:
            paxfs.run(HERE, count, read_only=True)
        self.assertEqual(caught.exception.errno, errno.EROFS)

    def test_an_aborted_view_denies_no_file(self) -> None:
        def aborted(view: Path) -> None:
            subprocess.run([os.environ["PAXFS"], "txn", "abort", view], check=True)
            self.assertRaisesRegex(OSError, "Stale", (view / "n").exists)

        self.assertRaisesRegex(paxfs.Error, "no open transaction", paxfs.run, HERE, aborted)

    def test_refusals(self) -> None:
        self.assertRaisesRegex(paxfs.Error, "not in a whole", paxfs.run, "/", count)
        self.assertRaisesRegex(paxfs.Error, "read-only", paxfs.run, READ_ONLY, count)
        self.assertRaisesRegex(paxfs.Error, "in a transaction", paxfs.run, HERE, lambda v: paxfs.run(v, count))


unittest.main(argv=sys.argv[:1])
