"""The raw results of a run, as a file with one JSON object on each line."""

import collections
import json
import time

STEADY = 'm1'  # The member that is never restarted.


class Records:
    def __init__(self, path):
        self.path, self._began = path, None

    def begin(self):
        """Makes the minutes of later records count from now."""
        self._began = time.monotonic()

    def add(self, kind, **fields):
        """Appends a record, with the minutes since the first one. Any thread may call it."""
        self._began = self._began or time.monotonic()
        with open(self.path, 'ab', buffering=0) as file:
            record = {'kind': kind, 'minute': (time.monotonic() - self._began) / 60, **fields}
            file.write(json.dumps(record).encode() + b'\n')

    def read(self):
        """Returns a list of records for each kind. Ignores a partly written last line."""
        run = collections.defaultdict(list)
        for record in map(json.loads, self.path.read_text().split('\n')[:-1]):
            run[record['kind']].append(record)
        return run
