"""The soak's verdict on made-up runs of two hours."""

import unittest

from .soak_verdict import MIB, judge


def verdict(errors=0, stalled=(), exited=(), minutes=120, must_level=True, **curves):
    """Each curve is a function of the minute."""
    curves = {"memory": lambda _: 30 * MIB, "descriptors": lambda _: 60, "disk": lambda _: 10 * MIB} | curves
    samples = [{"n1": {name: curve(minute) for name, curve in curves.items()}} for minute in range(minutes)]
    workloads = {"hooks": {"successes": 600, "errors": errors}}
    return judge([samples[:40], samples[40:80], samples[80:]], workloads, stalled, exited, must_level)


def failures(**run):
    return verdict(**run)["failures"]


class Verdict(unittest.TestCase):
    def test_a_warm_up_and_a_sawtooth_pass(self):
        self.assertEqual(failures(memory=lambda m: min(m, 40) * MIB, disk=lambda m: m % 4 * 9 * MIB), [])

    def test_alternating_between_the_same_two_values_passes(self):
        self.assertEqual(failures(descriptors=lambda m: 82 if m % 5 < (3 if m >= 80 else 2) else 77), [])

    def test_steady_growth_of_each_resource_fails(self):
        self.assertEqual(failures(memory=lambda m: (30 + m / 30) * MIB), ["memory of n1 has grown by 4.2%"])
        self.assertEqual(failures(descriptors=lambda m: 60 + m / 8), ["descriptors of n1 has grown by 7.4%"])
        self.assertEqual(failures(disk=lambda m: (10 + m / 15) * MIB), ["disk of n1 has grown by 19.1%"])

    def test_growth_that_begins_in_the_last_third_fails(self):
        self.assertTrue(failures(memory=lambda m: (30 + max(0, m - 85) / 10) * MIB))

    def test_a_short_run_may_grow(self):
        self.assertEqual(failures(memory=lambda m: m * MIB, must_level=False), [])

    def test_a_failed_round_a_stalled_workload_and_an_exit_fail(self):
        self.assertEqual(failures(errors=2), ["2 rounds of hooks have failed"])
        self.assertEqual(failures(stalled=["hooks"]), ["hooks has no recent success"])
        self.assertEqual(failures(exited=["n1"]), ["n1 has exited"])

    def test_missing_samples_do_not_count_as_level(self):
        self.assertEqual(failures(minutes=80), ["a third of the run has no samples"])

    def test_growing_gauges_are_listed_except_for_clocks(self):
        growing = verdict(rooms=lambda m: m, uptime_seconds=lambda m: 60 * m, clients=lambda _: 7)["growing_gauges"]
        self.assertEqual(growing, ["n1 rooms: 49.5, 69.5, 89.5, 109.5"])


unittest.main()
