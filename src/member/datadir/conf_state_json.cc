#include "member/datadir/conf_state_json.h"

#include <utility>
#include <vector>

#include "base/common/json.h"
#include "base/common/json_writer.h"

namespace mainstay::member {
namespace {

// The lists of a ConfState, in the order in which etcd writes them.
constexpr std::pair<const char*, std::vector<MemberId> raft::ConfState::*> kConfLists[] = {
    {"voters", &raft::ConfState::voters}, {"learners", &raft::ConfState::learners}};

}  // namespace

std::string ConfStateToJson(const raft::ConfState& state) {
  JsonWriter out = JsonObject(JsonEscapes::kMarshal);
  for (const auto& [name, list] : kConfLists) {
    if (!(state.*list).empty()) {
      out.Key(name).BeginArray();
      for (const MemberId id : state.*list) {
        out.Value(id.value());
      }
      out.End();
    }
  }
  return out.Add("auto_leave", false).Finish();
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
  std::erase(unknown, "auto_leave");
  if (object["auto_leave"].Bool() || !object.ok() || !unknown.empty()) {
    return DataLoss("the stored confState is not a valid configuration: " + std::string(json));
  }
  return out;
}

}  // namespace mainstay::member
