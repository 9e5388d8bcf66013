"""The verdict reports every difference, and vouches only for what the shadow has followed."""

import time

from tests.harness import check_output, wait_until

from .fixture import DIFFERS, NO_FULL_HASHES, ShadowTestCase, compact


class VerdictTest(ShadowTestCase):
    def expect_different(self):
        self.shadow.wait_for_state('different')
        self.assertEqual(self.shadow.metric('mainstay_shadow_verdict'), -1)
        self.assertRegex(self.shadow.try_ctl('status').stdout, 'FAILURE +shadow')
        self.assertNotIn('alarms', self.etcd.call('maintenance/alarm', {}))

    def test_a_difference_in_its_store_is_reported_and_stays_out_of_etcd(self):
        self.start_etcd()
        self.start_shadow()
        self.etcd.put({'last': 'revision'})
        self.wait_until_archived()
        self.shadow.stop()
        check_output('damage_store', self.shadow.dir, 'key', 'old')
        self.shadow.start()
        self.expect_different()
        self.shadow.expect_log(DIFFERS)
        evidence = self.shadow.dir / 'shadow-evidence.db'
        wait_until(evidence.exists, self.shadow.log)
        self.assertEqual(
            self.site.utl('snapshot', 'get', evidence, 'old'), self.shadow.ctl('get', 'old')
        )

        # Neither a restart nor a snapshot that removes the difference may hide it.
        self.shadow.stop()
        self.etcd.put({'old': 'new'})
        compact(self.etcd)
        self.shadow.start()
        self.expect_different()
        self.etcd.put({'old': 'newer'})
        self.wait_until_archived()
        self.assertIn(
            'has differed', self.shadow.try_ctl('revert', 'old', '--at=2', '--yes').stderr
        )
        self.assertEqual(self.etcd.contents()['old'], 'newer')
        done = self.site.attempt('snapshot', 'unpack', self.site.url, self.site.work / 'marked.db')
        self.assertIn('differed from etcd', done.stderr)

    def slow_test_a_difference_in_the_file_of_etcd_is_reported(self):
        self.start_etcd()
        self.start_shadow()
        self.etcd.put({'last': 'revision'})
        self.wait_until_current()
        self.etcd.stop()
        database = self.etcd.dir / 'member/snap/db'
        database.write_bytes(database.read_bytes().replace(b'from before', b'FROM BEFORE'))
        self.etcd.start()
        self.expect_different()

    def test_the_hash_of_a_compaction_finds_a_wrong_event(self):
        self.start_etcd()
        link = self.create_link()
        self.start_shadow(NO_FULL_HASHES, urls=[link.url])
        link.forgery = b'genuine', b'altered'
        self.etcd.put({'key': 'genuine'})
        self.assertEqual(self.shadow.ctl('get', 'key'), 'key\naltered\n')
        # The shadow asks for the hash of a compaction once etcd has begun the next one.
        self.compact_both()
        self.compact_both()
        self.expect_different()

    def test_it_vouches_only_for_the_time_that_it_has_followed(self):
        self.start_etcd()
        link = self.create_link()
        began = time.monotonic()
        self.start_shadow(urls=[link.url])
        self.expect_equal()
        self.assertIn('next_comparison_time', self.shadow.verdict())

        link.cut()
        cut_at = time.monotonic()
        self.etcd.put({'old': 'unknown to the shadow'})
        self.assertNotEqual(self.shadow.try_ctl('get', 'old', '--command-timeout=1s').returncode, 0)
        self.shadow.wait_for_state('behind')
        self.assertEqual(self.shadow.metric('mainstay_shadow_verdict'), 0)
        self.assertGreaterEqual(self.shadow.metric('mainstay_shadow_lag_seconds'), 15)
        self.assertFalse(self.shadow.is_ready())
        self.assertEqual(self.shadow.get('/livez')[0], 200)
        self.assertRegex(self.shadow.try_ctl('status').stdout, 'WARNING +shadow')

        # It serves its past without etcd, also after a restart.
        self.shadow.kill()
        self.shadow.launch()
        self.assertEqual(self.shadow.verdict()['state'], 'behind')
        self.assertIn('from before', self.shadow.ctl('get', 'old', '--consistency=s'))
        outage = time.monotonic() - cut_at
        link.heal()

        self.expect_equal()
        self.assertTrue(self.shadow.wait_ready())
        self.assertEqual(self.shadow.metric('mainstay_shadow_verdict'), 1)
        # The output omits the field until a whole second has been followed and compared.
        followed = wait_until(
            lambda: self.shadow.verdict().get('equal_seconds'), self.shadow.log_tail, interval=0.2
        )
        self.assertLessEqual(followed, time.monotonic() - began - outage + 1)
