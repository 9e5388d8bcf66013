// An encrypted object shows neither its manager nor its owners, and a certificate may be renewed at
// any moment. So its write joins an entry only if it is near a write of that entry in its namespace,
// and if something else links the two.
#include <algorithm>
#include <cstdlib>
#include <map>

#include "undo/entries/entries.h"

namespace mainstay::undo {
namespace {

// The search for evidence looks at this many writes on each side.
constexpr size_t kNeighborsMax = 200;

bool IsNamedAfter(std::string_view name, std::string_view stem) {
  return !stem.empty() && name.starts_with(stem) &&
         (name.size() == stem.size() || name[stem.size()] == '-');
}

// Returns true if the previous operation on the release has written the object too. The record that
// `group` supersedes was created at the beginning of that operation, and last written at its end.
bool WasWrittenByRelease(std::span<const ObjectWrite> writes,
                         const WriteGroup& group,
                         const ObjectWrite& unreadable) {
  return std::ranges::any_of(group.actions, [&](size_t position) {
    const ObjectWrite& record = writes[position];
    const auto is_inside = [&record](int64_t revision) {
      return revision > record.created_at && revision < record.previous_revision;
    };
    return record.is_record && record.kind == ObjectWrite::Kind::kUpdate &&
           record.previous_revision < writes[group.actions.front()].revision &&
           (is_inside(unreadable.previous_revision) || is_inside(unreadable.created_at));
  });
}

// Returns true if Helm cannot have made the update of the Secret `unreadable`. It applies a release
// kind after kind, and the Secrets come early. Without this rule, an undo would revert a Secret that
// someone has renewed while Helm was waiting for a rollout.
bool IsOutOfHelmsOrder(std::span<const ObjectWrite> writes,
                       const WriteGroup& group,
                       const ObjectWrite& unreadable) {
  // Helm's InstallOrder, up to the Secrets.
  constexpr std::string_view kEarlyResources[] = {
      "priorityclasses", "namespaces",           "networkpolicies", "resourcequotas",
      "limitranges",     "poddisruptionbudgets", "serviceaccounts", "secrets"};
  const auto ends_the_secrets = [&](size_t position) {
    const ObjectWrite& write = writes[position];
    return write.revision < unreadable.revision && write.is_by_helm && !write.is_hook &&
           !write.is_record && std::ranges::count(kEarlyResources, write.resource) == 0;
  };
  return unreadable.resource == "secrets" && unreadable.kind == ObjectWrite::Kind::kUpdate &&
         (unreadable.revision < writes[group.actions.front()].revision ||
          std::ranges::any_of(group.actions, ends_the_secrets));
}

bool IsLinked(std::span<const ObjectWrite> writes,
              const WriteGroup& group,
              const ObjectWrite& unreadable,
              const ObjectWrite& other) {
  using enum ObjectWrite::Kind;
  const bool is_helm = writes[group.actions.front()].is_record;
  if (other.space != unreadable.space || (other.opaque && !other.is_record) || other.scaled_to ||
      (!is_helm && (other.kind == kDelete) != (unreadable.kind == kDelete))) {
    return false;
  }
  // The operator of a custom resource in the release may write at any time.
  const bool is_custom = kube::KindOf(other.resource).is(kube::Kind::Nature::kCustom);
  if (is_helm && !(is_custom && other.name() == unreadable.name()) &&
      IsOutOfHelmsOrder(writes, group, unreadable)) {
    return false;
  }
  // A mounted Secret is often a certificate, which its controller updates whenever it likes.
  const auto reads_it = [&](const kube::PodInput& input) {
    return input.resource == unreadable.resource && input.name == unreadable.name() &&
           (input.is_variable || unreadable.kind != kUpdate);
  };
  if (other.name() == unreadable.name() || std::ranges::any_of(other.inputs, reads_it)) {
    return true;
  }
  const bool may_be_renewed = unreadable.kind == kUpdate && unreadable.name().ends_with("-tls");
  if (is_helm) {
    const std::string_view release = writes[group.actions.front()].release;
    return (IsNamedAfter(unreadable.name(), release.substr(release.find('/') + 1)) &&
            !may_be_renewed) ||
           WasWrittenByRelease(writes, group, unreadable);
  }
  // Readable deletes join within one application. An unreadable object shows that only by its name.
  if (other.kind == kDelete && IsNamedAfter(unreadable.name(), other.application)) {
    return true;
  }
  // An operator creates or adopts the objects of a new custom resource, and they go with it.
  const bool is_operated =
      is_custom &&
      (other.kind == kDelete || (other.kind == kCreate && other.revision < unreadable.revision));
  return is_operated && !may_be_renewed &&
         (IsNamedAfter(unreadable.name(), other.name()) ||
          std::ranges::count(other.mentions, unreadable.name()) > 0);
}

}  // namespace

void JoinUnreadable(std::span<const ObjectWrite> writes, std::vector<WriteGroup>& groups) {
  // `revert --entry` reads no derived writes, and must find the same evidence as `history`.
  std::map<size_t, size_t> group_of;  // By the position of a write.
  for (size_t number = 0; number < groups.size(); ++number) {
    for (const auto* positions : {&groups[number].actions, &groups[number].consequences}) {
      for (const size_t position : *positions) {
        if (writes[position].role == ObjectWrite::Role::kAction && !groups[number].is_undo) {
          group_of[position] = number;
        }
      }
    }
  }
  for (WriteGroup& lone : groups) {
    const size_t position = lone.actions.front();
    const ObjectWrite& write = writes[position];
    const auto is_alone = [&](size_t other) { return writes[other].key == write.key; };
    if (!write.opaque || write.is_record || lone.is_undo || !lone.consequences.empty() ||
        !std::ranges::all_of(lone.actions, is_alone)) {
      continue;
    }
    // The garbage collector removes the reference to one owner, and deletes the object with the last.
    const ObjectWrite& last = writes[lone.actions.back()];
    const ObjectWrite& outcome = write.kind == ObjectWrite::Kind::kUpdate ? last : write;
    for (size_t step = 2; step < 2 * kNeighborsMax; ++step) {  // The nearest first.
      const auto other = group_of.find(step % 2 == 0 ? position - step / 2 : position + step / 2);
      const bool is_near = other != group_of.end() && write.time_ms != 0 &&
                           std::chrono::milliseconds(
                               std::abs(writes[other->first].time_ms - write.time_ms)) < kEntryGap;
      if (is_near && !groups[other->second].actions.empty() &&
          IsLinked(writes, groups[other->second], outcome, writes[other->first])) {
        WriteGroup& entry = groups[other->second];
        entry.last = std::max({entry.last, lone.last, other->first});
        entry.actions.insert(entry.actions.end(), lone.actions.begin(), lone.actions.end());
        lone.actions.clear();
        break;
      }
    }
  }
  std::erase_if(groups, [](const WriteGroup& group) { return group.actions.empty(); });
  for (WriteGroup& group : groups) {
    std::ranges::sort(group.actions);
  }
  std::ranges::stable_sort(groups, {},
                           [](const WriteGroup& group) { return group.actions.front(); });
}

}  // namespace mainstay::undo
