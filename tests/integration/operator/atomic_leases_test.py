"""Usage: atomic_leases_test.py BIN_DIR [-k PART_OF_A_NAME]

Tests that the calls that list leases or their keys never show a large write half done.
"""

import concurrent.futures

from tests.harness import FastTestCase, encode, main

KEYS, KEYS_PER_TXN = 30000, 1000
CHECKS_MAX = 200
LEASE = '7'
ALL_KEYS = {'key': encode('k'), 'range_end': encode('l')}


class AtomicLeasesTest(FastTestCase):
    def member_with_keys(self, leased_every):
        """Returns a member with KEYS keys, of which one in `leased_every` has the lease."""
        member = self.member(f'--max-txn-ops={KEYS_PER_TXN}')
        member.call('lease/grant', {'ID': LEASE, 'TTL': 3600})
        for first in range(0, KEYS, KEYS_PER_TXN):
            puts = []
            for number in range(first, first + KEYS_PER_TXN):
                lease = '0' if number % leased_every else LEASE
                puts.append({'request_put': {'key': encode(f'k{number:05}'), 'lease': lease}})
            member.call('kv/txn', {'success': puts})
        return member

    def repeat_during(self, member, path, request, check):
        """Starts `check` again and again until the member has responded to the request."""
        # A check can wait for the write, so the next one must not wait for that check.
        with concurrent.futures.ThreadPoolExecutor(max_workers=64) as pool:
            calls = [pool.submit(member.call, path, request)]
            while not calls[0].done() and len(calls) < CHECKS_MAX:
                calls.append(pool.submit(check))
                member.call('maintenance/status', {})  # Spreads the checks over the write.
            for call in calls:
                call.result()

    def test_a_lease_stays_in_the_list_as_long_as_a_read_finds_its_keys(self):
        member = self.member_with_keys(leased_every=1)

        def check():
            if 'leases' not in member.call('lease/leases', {}):
                self.assertNotIn('count', member.call('kv/range', ALL_KEYS | {'count_only': True}))

        self.repeat_during(member, 'lease/revoke', {'ID': LEASE}, check)

    def test_the_keys_of_a_lease_are_listed_as_before_or_after_a_range_delete(self):
        # A short list is quick, so many calls fall into the delete.
        member = self.member_with_keys(leased_every=100)

        def check():
            listed = member.call('lease/timetolive', {'ID': LEASE, 'keys': True}).get('keys', [])
            self.assertIn(len(listed), (0, KEYS // 100))

        self.repeat_during(member, 'kv/deleterange', ALL_KEYS, check)


if __name__ == '__main__':
    main()
