// Model generates the writes of the power-cut test and predicts the state after each of them. It
// shares no logic with the store. It keeps a list of all changes, and derives any revision from it.
//
// The model is a sequence of states. State 0 is the empty store, and each write adds one state.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/random.h"
#include "member/request/request_kinds.h"
#include "member/server/server.h"

namespace mainstay::sim {

class Model {
 public:
  struct Write {
    member::RequestKind kind;
    std::string request;
  };
  explicit Model(uint64_t seed);

  // Returns a random write that must succeed, and adds the state after that write.
  Write NextWrite();
  // Returns the number of the newest state.
  size_t newest() const { return states_.size() - 1; }
  int64_t revision(size_t state) const { return states_[state].revision; }
  // Forgets the writes after `state`, because a power cut has lost them.
  void RollBackTo(size_t state);
  // Returns OK if the member holds exactly the state `number`: the keys at each retained revision,
  // the events of those revisions, and the leases with their keys. Otherwise returns an error that
  // describes the first difference.
  Status Compare(size_t number, const member::Server& member) const;

 private:
  // One put or delete. A delete has only `key` and `mod_revision`.
  struct Change {
    std::string_view key;
    std::string_view value{};
    int64_t mod_revision = 0, create_revision = 0, version = 0, lease = 0;
    bool Matches(std::string_view encoded) const;
  };
  using Keys = std::map<std::string_view, Change>;
  struct State {
    int64_t revision = 1;
    int64_t compact_revision = -1;
    std::set<int64_t> leases;
  };
  static void Apply(const Change& change, Keys* keys);

  std::string_view AnyKey() { return key_names_[random_.Below(key_names_.size())]; }
  std::string_view AnyValue();
  int64_t AnyLease();
  // The next three methods add changes to the newest state. All changes of one write get the same
  // revision, which is the previous state's revision plus one.
  void Put(std::string_view key, std::string_view value, int64_t lease);
  template <class Predicate>
  void DeleteIf(const Predicate& matches);
  void Add(Change change);
  Write NextTxn();
  Write NextDelete();
  Write NextLeaseWrite();

  Status CompareKeys(const mvcc::ReadView& view, int64_t revision, const Keys& keys) const;
  Status CompareEvents(const mvcc::ReadView& view, int64_t from, int64_t to) const;
  Status CompareLeases(const State& state, const Keys& keys, const member::Server& member) const;

  SeededRandom random_;
  std::vector<std::string> key_names_;
  std::vector<Change> changes_;  // In revision order.
  std::vector<State> states_{1};
  Keys keys_;  // The keys of the newest state.
  int64_t last_lease_ = 0;
};

}  // namespace mainstay::sim
