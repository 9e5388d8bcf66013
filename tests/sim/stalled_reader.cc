#include "tests/sim/stalled_reader.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "fmt/format.h"

#include "base/env/disk_errors.h"

namespace mainstay::sim {
namespace {

class StalledReader : public std::enable_shared_from_this<StalledReader> {
 public:
  StalledReader(World& world, Node& node, Span length)
      : world_(world),
        node_(node),
        incarnation_(node.incarnation()),
        stores_installed_(node.server().stores_installed()),
        until_(world.now() + length),
        crawls_(world.Chance(50)) {}

  void Start() {
    const std::string_view zero("\0", 1);
    mvcc::RangeRequest request{.key = zero, .range_end = zero};
    request.keys_only = world_.Chance(20);
    if (world_.Chance(30)) {
      request.sort_target = mvcc::SortTarget::kMod;
      request.sort_order = mvcc::SortOrder::kDescend;
    }
    const mvcc::ReadView view = node_.server().View();
    auto whole = view.OpenRange(request);
    auto slow = view.OpenRange(request);
    if (!Check(whole.status()) || !Check(slow.status()) ||
        !Check((**whole).Read(SIZE_MAX, &expected_))) {
      return;
    }
    cursor_.emplace(**std::move(slow));
    queued_ = view.Hold(view.revision());
    if (Check(cursor_->Detach())) {
      SchedulePoll();
    }
  }

 private:
  static constexpr Span kPollInterval = std::chrono::milliseconds(100);
  // The run fails if the store grows by more than this many budgets while the reader delays a
  // compaction. One budget is reader_growth_bytes(), the growth after which a member should abort
  // such a reader. The test tolerates several, because an earlier compaction may use up a budget of
  // its own and write batches can overshoot.
  static constexpr int kBudgetsMax = 4;

  void SchedulePoll() {
    world_.After(kPollInterval, [self = shared_from_this()] { self->Poll(); });
  }

  void Poll() {
    if (!node_.running() || node_.incarnation() != incarnation_ || !node_.server().store_ok()) {
      return;
    }
    CheckRetainedMemory();
    CheckDelayedCompaction();
    if (world_.now() < until_) {
      if (!crawls_ || Read(1)) {
        SchedulePoll();
      }
    } else if (Read(SIZE_MAX) && received_.ToString() != expected_.ToString()) {
      Fail("read key-values that differ from the store at its revision");
    }
  }

  // Reads about `bytes` more of the response. Returns false if the read has failed or was aborted.
  bool Read(size_t bytes) {
    const Status status = cursor_->Read(bytes, &received_);
    if (!absl::IsAborted(status)) {
      return Check(status);
    }
    if (!store_replaced() && !delays_compaction()) {
      Fail("was aborted although no compaction waits for it");
    }
    return false;
  }

  void CheckRetainedMemory() {
    constexpr std::string_view kGauge = "\nmainstay_readers_retained_bytes ";
    // Skip this check in 97 % of the polls, because rendering the metrics page is slow. Never skip
    // it in the final poll.
    if (world_.now() < until_ && !world_.Chance(3)) {
      return;
    }
    const std::string page = node_.metrics().RenderText();
    const double retained = std::stod(page.substr(page.find(kGauge) + kGauge.size(), 32));
    const size_t budget = node_.server().options().held_view_bytes_max;
    if (retained > static_cast<double>(budget)) {
      Fail(fmt::format("keeps {} bytes alive, and the budget is {}", retained, budget));
    }
  }

  void CheckDelayedCompaction() {
    if (store_replaced() || !delays_compaction()) {
      return;
    }
    const int64_t size = node_.server().GetStatus().db_size_in_use_bytes;
    budget_start_size_ = std::min(budget_start_size_, size);
    if (size - budget_start_size_ > node_.server().options().reader_growth_bytes()) {
      budget_start_size_ = size;
      ++budgets_used_;
    }
    if (budgets_used_ > kBudgetsMax && queued_.Resume().ok()) {
      Fail(fmt::format("still delays a compaction after the store has grown by {} budgets",
                       budgets_used_));
    }
  }

  bool store_replaced() const { return node_.server().stores_installed() != stores_installed_; }
  bool delays_compaction() const {
    return node_.server().View().compact_revision() > cursor_->read_revision();
  }
  // Returns true if `status` is OK. Fails the run on any error other than an injected read error or
  // a power loss.
  bool Check(const Status& status) {
    if (!status.ok() && !IsTransientDiskError(status) && node_.disk().powered()) {
      Fail("got an error: " + std::string(Message(status)));
    }
    return status.ok();
  }
  void Fail(const std::string& what) {
    world_.Violation(fmt::format("a stalled reader on member {} {}", node_.number(), what));
  }

  World& world_;
  Node& node_;
  const uint64_t incarnation_;
  const uint64_t stores_installed_;
  const MonoTime until_;
  // If true, the client reads slowly, one key-value per poll. If false, it reads nothing. Either
  // way it reads the rest of the response at the time `until_`.
  const bool crawls_;
  std::optional<mvcc::RangeCursor> cursor_;
  // Simulates a second read by this client that is still queued for a worker thread. Like
  // `cursor_`, it keeps compactions from deleting the revision that the client reads.
  mvcc::HeldView queued_;
  BufferChain expected_, received_;
  // These two fields measure how much the store grows while this reader delays a compaction. Each
  // time the store has grown by reader_growth_bytes() beyond `budget_start_size_`, `budgets_used_`
  // is incremented and the measurement starts again.
  int64_t budget_start_size_ = INT64_MAX;
  int budgets_used_ = 0;
};

}  // namespace

void StartStalledReader(World& world, Node& node, Span length) {
  std::make_shared<StalledReader>(world, node, length)->Start();
}

}  // namespace mainstay::sim
