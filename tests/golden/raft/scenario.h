// Scenario interprets the commands of the golden Raft tests. It holds a few members and a queue of
// messages, and prints a line for each event. The first argument of most commands is a member ID.
//
//   cluster voters=1,2,3 [learners=4] [spare=5] [pre-vote=no] [seed=1] [<limit>=n] ...
//   disk 1 log=1,1,4 [term=5] [vote=2]   Before `start`, sets the terms of the entries on disk.
//   start                                Starts all members.
//   tick 1 [count=n], campaign 1, stepdown 1, transfer 1 to=2
//   propose 1 a b c, propose 1 bytes=100
//   change 1 add=4, change 1 remove=3, change 1 learner=5
//   read 1 7 8                           Requests a read index for the tokens 7 and 8.
//   status 1, log 1                      Print the member's state or its log.
//   run [max=n]                          Delivers messages until none is left, or for n rounds.
//   deliver [from=1] [to=2] [type=App] [count=n]   Delivers the matching queued messages.
//   lose [from=1] ...                    Drops the matching messages.
//   double [from=1] ...                  Delivers the matching messages and keeps them queued.
//   queue                                Prints the queued messages.
//   cut 3, join 3                        Disconnect and reconnect a member.
//   slow-disk 1, persist 1 [count=n], fast-disk 1  A slow disk writes only on `persist`.
//   slow-apply 1, apply 1, fast-apply 1  A slow state machine applies only on `apply`.
//   crash 1 [kept=n], restart 1, flush 1, compact 1 to=5
//   connected 1 peer=2, disconnected 1 peer=2, unreachable 1 peer=2, snapshot-lost 1 peer=2
//   quiet, loud                          Turn the output off and on.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "tests/property/raft/member.h"

namespace mainstay::raft {

struct Command {
  std::string name;
  std::vector<std::string> words;  // The positional arguments, which contain no '='.
  std::multimap<std::string, std::string> named;
  // Returns the value of the argument `key`=value as a number, or `otherwise` if it is absent.
  uint64_t Number(const std::string& key, uint64_t otherwise) const;
  // Returns the value of the argument `key`=value as text, or `otherwise` if it is absent.
  std::string Text(const std::string& key, const std::string& otherwise) const;
};

// Parses one line of a scenario. Arguments are separated by whitespace.
Command ParseCommand(const std::string& line);

// Gives the random ReadIndex round IDs stable names: round#1, round#2 and so on, in order of
// appearance.
class RoundNames {
 public:
  // Returns the name of the round whose ID is `context`.
  std::string Of(const Buffer& context);

 private:
  std::map<std::string, size_t> seen_;
};

class Scenario {
 public:
  // Runs one command and returns its output. Each output line ends with '\n'.
  std::string Run(const std::string& line);

 private:
  struct Node {
    std::unique_ptr<TestMember> member;
    bool slow_disk = false;
    bool slow_apply = false;
    SoftState told;
  };
  using Nodes = std::map<uint64_t, Node>;

  void Print(const std::string& text);
  Node& At(const Command& command);
  void MakeCluster(const Command& command);
  void FillDisk(const Command& command);
  void Change(const Command& command);
  void Propose(const Command& command);
  bool RunMemberCommand(const Command& command);
  bool RunNetworkCommand(const Command& command);
  bool RunDiskCommand(const Command& command);
  void Move(const Command& command);
  void Deliver(const Message& message, const char* how);
  void RunToEnd(uint64_t rounds_max);
  void Settle();
  void Settle(uint64_t id, Node* node);
  void Report(uint64_t id, Node* node);
  void ApplyOne(uint64_t id, Node* node);
  void ShowStatus(TestMember* member);

  Nodes nodes_;
  std::vector<Message> queue_;
  std::set<uint64_t> cut_;
  RoundNames rounds_;
  uint64_t seed_ = 1;
  bool loud_ = true;
  std::string out_;
};

// Formats a message for the output, for example: 1>2 App t2 after 3/1: 4/2 "x" commit=3
std::string Describe(const Message& message, RoundNames* rounds);
std::string Describe(const ConfState& conf);

}  // namespace mainstay::raft
