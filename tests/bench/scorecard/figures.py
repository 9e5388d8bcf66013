"""Summarizes the runs of one figure, and decides which server is ahead."""

import dataclasses
import decimal
import statistics

from tests.bench.report import number

OURS, ETCD = 'Mainstay', 'etcd'
KILLED = 'killed'  # The value of a run in which the member exceeded its memory limit.
AHEAD, TIE, BEHIND, UNKNOWN = 'ahead', 'tie', 'behind', 'unknown'


@dataclasses.dataclass
class Row:
    load: str
    figure: str
    runs: dict  # The values of the finished runs, by the server's name.
    planned_runs: int

    def median(self, server):
        """Returns None if a run has no number."""
        runs = self.runs.get(server, [])
        return None if len(runs) < self.planned_runs or KILLED in runs else statistics.median(runs)

    def cell(self, server):
        """Returns the median and the spread as text, or says what went wrong."""
        runs = self.runs.get(server, [])
        if not runs:
            return 'not measured'
        if len(runs) < self.planned_runs:
            return f'failed in {self.planned_runs - len(runs)} of {self.planned_runs} runs'
        if KILLED in runs:
            return f'killed in {runs.count(KILLED)} of {len(runs)} runs'
        low, high = number(min(runs)), number(max(runs))
        return low if low == high else f'{number(self.median(server))} ({low}–{high})'

    def ratio(self, other=ETCD):
        """Returns Mainstay's median divided by the other server's, or None if that is undefined."""
        ours, theirs = self.median(OURS), self.median(other)
        return ours / theirs if ours is not None and theirs else None

    def verdict(self, other=ETCD):
        """A server is ahead if its worst run is better than the other's best run, or if it was
        killed less often.
        """
        ours, theirs = self.runs.get(OURS, []), self.runs.get(other, [])
        if min(len(ours), len(theirs)) < self.planned_runs:
            return UNKNOWN
        if KILLED in ours + theirs:
            ours, theirs = [ours.count(KILLED)], [theirs.count(KILLED)]
        elif self.figure.endswith('/s'):
            ours, theirs = theirs, ours
        if max(ours) < min(theirs):
            return AHEAD
        return BEHIND if min(ours) > max(theirs) else TIE

    def ratios(self, other=ETCD):
        """Returns the ratios to show.

        If the runs of a server differ by more than a factor of two, those are the two extremes.
        """
        if not self.ratio(other) or 0 in self.runs[other]:
            return []
        ours, theirs = self.runs[OURS], self.runs[other]
        if max(ours) > 2 * min(ours) or max(theirs) > 2 * min(theirs):
            return [min(ours) / max(theirs), max(ours) / min(theirs)]
        return [self.ratio(other)]

    def comparison(self, other=ETCD):
        """Returns the verdict as text, with the ratio unless it is a tie."""
        verdict = self.verdict(other)
        text = f'**{verdict}**' if verdict == BEHIND else verdict
        ratios = '–'.join(
            number(ratio) if ratio >= 0.99 else f'{decimal.Decimal(f"{ratio:#.2g}"):f}'
            for ratio in self.ratios(other)
        )
        return f'{text}, {ratios} ×' if ratios and verdict != TIE else text


def rows_of(*parts):
    """Returns the rows of the results of these parts."""
    return [
        Row(load, figure, runs, part['runs'])
        for part in parts
        for load, figures in part['loads'].items()
        for figure, runs in figures.items()
    ]
