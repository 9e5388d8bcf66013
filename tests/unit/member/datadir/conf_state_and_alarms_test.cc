// Tests that the Raft configuration and the alarms are stored in exactly etcd's encoding, and that
// damaged entries are reported.
#include <gtest/gtest.h>

#include "member/datadir/non_key_state.h"
#include "member/request/alarms.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/backend/backend.h"

namespace mainstay::member {
namespace {

TEST(ConfStateJsonTest, MatchesEtcd37) {
  raft::ConfState state;
  state.voters = {MemberId(10276657743932975437u)};
  EXPECT_EQ(ConfStateToJson(state), "{\"voters\":[10276657743932975437],\"auto_leave\":false}");
  state.learners = {MemberId(1), MemberId(2)};
  EXPECT_EQ(ConfStateToJson(state),
            "{\"voters\":[10276657743932975437],\"learners\":[1,2],\"auto_leave\":false}");
  EXPECT_EQ(ConfStateToJson({}), "{\"auto_leave\":false}");
}

TEST(ConfStateJsonTest, RoundTripsAndReadsEtcd36Format) {
  raft::ConfState state;
  state.voters = {MemberId(1), MemberId(2)};
  state.learners = {MemberId(3)};
  StatusOr<raft::ConfState> back = ConfStateFromJson(ConfStateToJson(state));
  ASSERT_TRUE(back.ok()) << back.status();
  EXPECT_EQ(*back, state);
  back = ConfStateFromJson("{\"voters\":[7],\"learners\":null, \"auto_leave\":false}");
  ASSERT_TRUE(back.ok()) << back.status();
  EXPECT_EQ(back->voters, std::vector<MemberId>{MemberId(7)});
  EXPECT_TRUE(ConfStateFromJson("{}").ok());
}

TEST(ConfStateJsonTest, DamageIsDataLoss) {
  for (const char* bad : {"", "{", "{\"voters\":[1}", "{\"voters\":[1]} x", "{\"other\":[1]}", "[]",
                          "{\"voters\":[99999999999999999999]}"}) {
    EXPECT_EQ(ConfStateFromJson(bad).status().code(), absl::StatusCode::kDataLoss) << bad;
  }
}

TEST(AlarmsTest, KeysAreEncodedAlarmMembers) {
  MetricRegistry metrics;
  Alarms alarms(metrics);
  backend::WriteBatch batch;
  EXPECT_TRUE(alarms.Activate({MemberId(5), AlarmType::kNoSpace}, batch));
  EXPECT_FALSE(alarms.Activate({MemberId(5), AlarmType::kNoSpace}, batch))
      << "the alarm is already active";
  ASSERT_EQ(batch.count(), 1u);
  etcdserverpb::AlarmMember alarm_member;
  alarm_member.set_memberid(5);
  alarm_member.set_alarm(etcdserverpb::NOSPACE);
  EXPECT_EQ(batch.at(0).key, backend::StateKey("alarm", alarm_member.SerializeAsString()));
  EXPECT_TRUE(batch.at(0).value.empty());
  EXPECT_TRUE(alarms.no_space());
  EXPECT_FALSE(alarms.corrupt());
  Alarms loaded(metrics);
  EXPECT_TRUE(loaded.Load(alarm_member.SerializeAsString()).ok());
  EXPECT_EQ(loaded.Get(AlarmType::kNone), alarms.Get(AlarmType::kNone));
  EXPECT_FALSE(loaded.Load("\x08").ok());
}

TEST(LoadAlarmKeysTest, RejectsADamagedKey) {
  const auto store = backend::NewMemoryBackend();
  backend::WriteBatch batch;
  backend::PutBucketEntry(batch, kAlarmBucket, "\xff", "");
  ASSERT_TRUE(store->Write(batch, {Index(1), Term(1)}).ok());
  EXPECT_EQ(Message(LoadAlarmKeys(*store).status()),
            "a key in the alarm bucket is not a valid AlarmMember");
}

}  // namespace
}  // namespace mainstay::member
