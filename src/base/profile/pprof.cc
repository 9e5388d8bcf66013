#include "base/profile/pprof.h"

#include <map>

#include "base/profile/symbols.h"
#include "proto/pprofpb/profile.pb.h"

namespace mainstay::profile {
namespace {

// Builds a pprof Profile message. Each code address is used as the ID of both its Location and its
// Function.
class PprofWriter {
 public:
  PprofWriter() { Intern(""); }

  void AddHead(const StackProfile& profile) {
    SetType(out_.add_sample_type(), profile.count_type, "count");
    SetType(out_.add_sample_type(), profile.amount_type, profile.amount_unit);
    SetType(out_.mutable_period_type(), profile.amount_type, profile.amount_unit);
    out_.set_drop_frames(Intern(profile.hidden_frames));
    out_.set_duration_nanos(profile.duration.count());
    out_.set_period(profile.period);
    if (!profile.comment.empty()) {
      out_.add_comment(Intern(profile.comment));
    }
  }

  void AddSegment(const CodeSegment& segment, const FunctionNames& names) {
    pprofpb::Mapping& mapping = *out_.add_mapping();
    mapping.set_id(segment.begin);
    mapping.set_memory_start(segment.begin);
    mapping.set_memory_limit(segment.end);
    mapping.set_file_offset(segment.file_offset);
    mapping.set_filename(Intern(segment.path));
    mapping.set_has_functions(true);
    const auto end = names.lower_bound(segment.end);
    for (auto it = names.lower_bound(segment.begin); it != end; ++it) {
      const auto& [address, name] = *it;
      pprofpb::Function& function = *out_.add_function();
      function.set_id(address);
      function.set_name(Intern(name));
      function.set_system_name(function.name());
      pprofpb::Location& location = *out_.add_location();
      location.set_id(address);
      location.set_mapping_id(segment.begin);
      location.set_address(address);
      location.mutable_line()->set_function_id(address);
    }
  }

  void AddSample(const StackSample& sample, const FunctionNames& names) {
    pprofpb::Sample& message = *out_.add_sample();
    for (const uintptr_t address : sample.addresses) {
      if (names.at(address).empty()) {
        // Drop the rest of the stack, because this address lies outside all loaded code and cannot
        // be a real frame. Such addresses appear when a library uses the frame pointer register for
        // other data.
        break;
      }
      message.add_location_id(address);
    }
    message.add_value(sample.count);
    message.add_value(sample.amount);
    if (!sample.thread.empty()) {
      pprofpb::Sample::Label& label = *message.add_label();
      label.set_key(Intern("thread"));
      label.set_str(Intern(sample.thread));
    }
  }

  std::string Finish() const { return out_.SerializeAsString(); }

 private:
  int64_t Intern(const std::string& text) {
    const auto [it, added] = strings_.try_emplace(text, out_.string_table_size());
    if (added) {
      out_.add_string_table(text);
    }
    return it->second;
  }
  void SetType(pprofpb::ValueType* to, const std::string& type, const std::string& unit) {
    to->set_type(Intern(type));
    to->set_unit(Intern(unit));
  }

  std::map<std::string, int64_t> strings_;
  pprofpb::Profile out_;
};

}  // namespace

std::string EncodePprof(const StackProfile& profile) {
  FunctionNames names;
  for (const StackSample& sample : profile.samples) {
    for (const uintptr_t address : sample.addresses) {
      names.try_emplace(address);
    }
  }
  PprofWriter writer;
  writer.AddHead(profile);
  for (const CodeSegment& segment : LoadedCode()) {
    NameFunctions(segment, &names);
    writer.AddSegment(segment, names);
  }
  for (const StackSample& sample : profile.samples) {
    writer.AddSample(sample, names);
  }
  return writer.Finish();
}

}  // namespace mainstay::profile
