// Tests the search for a deletion while the cluster compacts its history.
#include "undo/find/deletion.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "tests/unit/history/stub_cluster.h"

namespace mainstay::undo {
namespace {

// The fixture is also the cluster. It has deleted its only key at revision 90.
class DeletionSearchTest : public ::testing::Test, public history::StubCluster {
 protected:
  StatusOr<pb::RangeResponse> Range(const pb::RangeRequest&) const override {
    return pb::RangeResponse();
  }
  Status Admin(const google::protobuf::Message& request,
               google::protobuf::Message* response) const override {
    auto& answer = static_cast<KeyHistoryResponse&>(*response);
    answer.set_revision(100);
    answer.set_compact_revision(compactions_);
    for (const KeyAtRevision& write :
         static_cast<const KeyHistoryRequest&>(request).last_writes()) {
      answer.add_revisions()->set_revision(write.max_revision());
    }
    return absl::OkStatus();
  }
  Status ReadEvents(const Selection& selection,
                    int64_t,
                    int64_t,
                    const history::EventVisitor& visit) const override {
    if (compactions_ < overtaken_reads_) {
      ++compactions_;
      return absl::OutOfRangeError("required revision has been compacted");
    }
    mvccpb::Event deletion;
    deletion.set_type(mvccpb::Event::DELETE);
    deletion.mutable_kv()->set_key(selection.name);
    deletion.mutable_kv()->set_mod_revision(90);
    mvccpb::KeyValue& last = *deletion.mutable_prev_kv();
    last.set_key(selection.name);
    last.set_create_revision(80);
    last.set_mod_revision(80);
    last.set_version(1);
    return visit(deletion);
  }

  // Searches while a compaction overtakes the first `overtaken_reads` reads of the history.
  StatusOr<Target> Find(int64_t overtaken_reads) {
    overtaken_reads_ = overtaken_reads;
    history::PastReader past(*this, {});
    ValueFile values;
    return FindDeletion(past, {.name = "key"}, {}, values);
  }

 private:
  int64_t overtaken_reads_ = 0;
  mutable int64_t compactions_ = 0;  // Each one advances the compact revision by 1.
};

TEST_F(DeletionSearchTest, ASearchThatACompactionOvertakesBeginsAgain) {
  const StatusOr<Target> target = Find(/*overtaken_reads=*/2);
  ASSERT_EQ(target.status(), absl::OkStatus());
  EXPECT_EQ(target->revision, 89);
}

TEST_F(DeletionSearchTest, ConstantCompactionsEndTheSearch) {
  EXPECT_TRUE(absl::IsOutOfRange(Find(/*overtaken_reads=*/50).status()));
}

}  // namespace
}  // namespace mainstay::undo
