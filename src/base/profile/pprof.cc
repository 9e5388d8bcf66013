#include "base/profile/pprof.h"

#include <initializer_list>
#include <map>
#include <utility>

#include "base/common/coding.h"
#include "base/profile/symbols.h"

namespace mainstay::profile {
namespace {

// Field numbers of the messages in pprof's profile.proto.
namespace profile_field {
constexpr uint32_t kSampleType = 1, kSample = 2, kMapping = 3, kLocation = 4, kFunction = 5,
                   kStringTable = 6, kDropFrames = 7, kDurationNanos = 10, kPeriodType = 11,
                   kPeriod = 12, kComment = 13;
}
namespace value_type_field {
constexpr uint32_t kType = 1, kUnit = 2;
}
namespace sample_field {
constexpr uint32_t kLocationId = 1, kValue = 2, kLabel = 3;
}
namespace label_field {
constexpr uint32_t kKey = 1, kStr = 2;
}
namespace mapping_field {
constexpr uint32_t kId = 1, kStart = 2, kLimit = 3, kOffset = 4, kFilename = 5, kHasFunctions = 7;
}
namespace location_field {
constexpr uint32_t kId = 1, kMappingId = 2, kAddress = 3, kLine = 4;
}
namespace line_field {
constexpr uint32_t kFunctionId = 1;
}
namespace function_field {
constexpr uint32_t kId = 1, kName = 2, kSystemName = 3;
}

std::string NumberFields(std::initializer_list<std::pair<uint32_t, uint64_t>> fields) {
  std::string out;
  for (const auto& [number, value] : fields) {
    AppendVarintField(&out, number, value);
  }
  return out;
}

// Builds a pprof Profile message. Each code address is used as the ID of both its Location and its
// Function.
class PprofWriter {
 public:
  PprofWriter() { Intern(""); }

  void AddHead(const StackProfile& profile) {
    AddType(profile_field::kSampleType, profile.count_type, "count");
    AddType(profile_field::kSampleType, profile.amount_type, profile.amount_unit);
    AddType(profile_field::kPeriodType, profile.amount_type, profile.amount_unit);
    out_ += NumberFields(
        {{profile_field::kDropFrames, Intern(profile.hidden_frames)},
         {profile_field::kDurationNanos, static_cast<uint64_t>(profile.duration.count())},
         {profile_field::kPeriod, static_cast<uint64_t>(profile.period)},
         {profile_field::kComment, Intern(profile.comment)}});
  }

  void AddSegment(const CodeSegment& segment, const FunctionNames& names) {
    AppendBytesField(&out_, profile_field::kMapping,
                     NumberFields({{mapping_field::kId, segment.begin},
                                   {mapping_field::kStart, segment.begin},
                                   {mapping_field::kLimit, segment.end},
                                   {mapping_field::kOffset, segment.file_offset},
                                   {mapping_field::kFilename, Intern(segment.path)},
                                   {mapping_field::kHasFunctions, 1}}));
    const auto end = names.lower_bound(segment.end);
    for (auto it = names.lower_bound(segment.begin); it != end; ++it) {
      const uint64_t address = it->first, name = Intern(it->second);
      // Set both `name` and `system_name` to the mangled function name. When these two fields are
      // equal, pprof demangles the name itself.
      AppendBytesField(&out_, profile_field::kFunction,
                       NumberFields({{function_field::kId, address},
                                     {function_field::kName, name},
                                     {function_field::kSystemName, name}}));
      std::string location = NumberFields({{location_field::kId, address},
                                           {location_field::kMappingId, segment.begin},
                                           {location_field::kAddress, address}});
      AppendBytesField(&location, location_field::kLine,
                       NumberFields({{line_field::kFunctionId, address}}));
      AppendBytesField(&out_, profile_field::kLocation, location);
    }
  }

  void AddSample(const StackSample& sample, const FunctionNames& names) {
    std::string message, values;
    for (const uintptr_t address : sample.addresses) {
      if (names.at(address).empty()) {
        // Drop the rest of the stack, because this address lies outside all loaded code and cannot
        // be a real frame. Such addresses appear when a library uses the frame pointer register for
        // other data.
        break;
      }
      AppendVarintField(&message, sample_field::kLocationId, address);
    }
    AppendVarint(&values, static_cast<uint64_t>(sample.count));
    AppendVarint(&values, static_cast<uint64_t>(sample.amount));
    AppendBytesField(&message, sample_field::kValue, values);
    if (!sample.thread.empty()) {
      AppendBytesField(&message, sample_field::kLabel,
                       NumberFields({{label_field::kKey, Intern("thread")},
                                     {label_field::kStr, Intern(sample.thread)}}));
    }
    AppendBytesField(&out_, profile_field::kSample, message);
  }

  std::string Finish() const { return out_ + string_table_; }

 private:
  uint64_t Intern(const std::string& text) {
    const auto [it, added] = strings_.try_emplace(text, strings_.size());
    if (added) {
      AppendBytesField(&string_table_, profile_field::kStringTable, text);
    }
    return it->second;
  }
  void AddType(uint32_t number, const std::string& type, const std::string& unit) {
    AppendBytesField(&out_, number,
                     NumberFields({{value_type_field::kType, Intern(type)},
                                   {value_type_field::kUnit, Intern(unit)}}));
  }

  std::map<std::string, uint64_t> strings_;
  std::string out_, string_table_;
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
