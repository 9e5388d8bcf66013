#include "member/datadir/conf_state_json.h"

#include <utility>
#include <vector>

#include "base/common/go_text.h"
#include "base/common/json.h"
#include "base/common/text.h"

namespace mainstay::server {
namespace {

// The lists of a ConfState, in the order in which etcd writes them.
constexpr std::pair<const char*, std::vector<MemberId> raft::ConfState::*> kConfLists[] = {
    {"voters", &raft::ConfState::voters},
    {"learners", &raft::ConfState::learners},
    {"voters_outgoing", &raft::ConfState::voters_outgoing},
    {"learners_next", &raft::ConfState::learners_next}};

}  // namespace

std::string ConfStateToJson(const raft::ConfState& state) {
  std::string out = "{";
  for (const auto& [name, list] : kConfLists) {
    std::vector<std::string> ids;
    for (const MemberId id : state.*list) {
      ids.push_back(std::to_string(id.value()));
    }
    if (!ids.empty()) {
      out += JsonString(name) + ":[" + Join(ids, ",") + "],";
    }
  }
  return out + "\"auto_leave\":" + (state.auto_leave ? "true}" : "false}");
}

StatusOr<raft::ConfState> ConfStateFromJson(std::string_view json) {
  const Json object(json);
  std::vector<std::string> unknown = object.FieldNames();
  raft::ConfState out;
  for (const auto& [name, list] : kConfLists) {
    for (const Json& id : object[name].Items()) {
      (out.*list).emplace_back(id.Unsigned());
    }
    std::erase(unknown, name);
  }
  out.auto_leave = object["auto_leave"].Bool();
  std::erase(unknown, "auto_leave");
  if (!object.ok() || !unknown.empty()) {
    return DataLoss("the stored confState is not a valid configuration: " + std::string(json));
  }
  return out;
}

}  // namespace mainstay::server
