#include "cmd/pod/pod_command.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <filesystem>
#include <thread>
#include <utility>

#include "absl/strings/str_replace.h"
#include "fmt/format.h"

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/common/log_limit.h"
#include "base/common/text.h"
#include "base/common/url.h"
#include "base/env/clock.h"
#include "base/env/random.h"
#include "cmd/pod/child_process.h"
#include "cmd/pod/kubernetes_api.h"
#include "cmd/session/session.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/split_marks.h"

namespace mainstay::cmd {
namespace {

using Words = std::vector<std::string>;
using MemberList = pb::MemberListResponse;

constexpr int kPodsMax = 100;
constexpr std::chrono::milliseconds kSignalPoll(100);
constexpr std::chrono::seconds kRetryPause(1);
constexpr std::chrono::seconds kRepeatedWarningWindow(30);
// How long a terminating pod tries to learn the StatefulSet's size, and to remove surplus members.
constexpr std::chrono::seconds kSizeWaitMax(10), kShrinkWaitMax(60);

std::atomic<bool> g_terminating{false};

Words Concat(Words first, const Words& second) {
  first.insert(first.end(), second.begin(), second.end());
  return first;
}

// Returns the member ID and the cluster ID in `data_dir`.
StatusOr<member::LogIdentity> IdentityIn(const std::string& data_dir) {
  MS_ASSIGN_OR_RETURN(const auto ids,
                      member::ReadMemberId(PosixFileSystem(), data_dir + "/member"));
  if (!ids) {
    return Unavailable("the member has no ID yet");
  }
  return *ids;
}

// Durably renames the directory `from` to its sibling `to`.
Status RenameDurably(const std::string& from, const std::string& to) {
  MS_RETURN_IF_ERROR(PosixFileSystem().Rename(from, to));
  return PosixFileSystem().SyncDir(std::filesystem::path(to).parent_path());
}

class Pod {
 public:
  Pod(const Invocation& in, const Session& session, const std::string& stateful_set, int ordinal)
      : flags_(in.flags),
        command_(in.args),
        session_(session),
        name_(flags_.String("name")),
        ordinal_(ordinal),
        data_dir_(flags_.String("volume") + "/data"),
        new_dir_(data_dir_ + ".new"),
        api_{flags_.String("kubernetes-url"), flags_.String("service-account-dir"), stateful_set,
             std::chrono::ceil<std::chrono::milliseconds>(flags_.Duration("command-timeout"))} {}

  // Runs the member until it exits or the pod terminates, and returns the exit code.
  StatusOr<int> Run() {
    // The first process of a container ignores SIGTERM unless it has a handler.
    std::signal(SIGTERM, [](int) { ::_exit(kExitOk); });
    StatusOr<Words> flags = ChooseFlags();
    for (; !flags.ok() && !absl::IsAborted(flags.status()); flags = ChooseFlags()) {
      Warn("cannot start this pod's member yet", flags.status());
      std::this_thread::sleep_for(kRetryPause);
    }
    MS_RETURN_IF_ERROR(flags.status());
    for (const int signal : {SIGTERM, SIGINT}) {
      std::signal(signal, [](int) { g_terminating.store(true); });
    }
    ChildProcess server;
    MS_RETURN_IF_ERROR(server.Start(ServerCommand(data_dir_, *flags)));
    bool removed = false;
    while (!removed && AwaitNextCheck(server)) {
      const Status status = Reconcile();
      if (absl::IsAborted(status)) {
        return status;
      }
      Warn("cannot compare the cluster with its StatefulSet", status);
      removed = own_client_ == nullptr && !g_terminating.load() && WasRemoved();
    }
    if (g_terminating.load()) {
      ShrinkBeforeStop(server);
      const int code = server.Stop();
      return code == 128 + SIGTERM ? kExitOk : code;
    }
    const int code = server.Stop();
    if (removed || (code <= kExitError && WasRemoved())) {
      MS_RETURN_IF_ERROR(MoveDataAside());
    }
    return code;
  }

 private:
  // ---- Addresses and connections

  std::string Url(const char* flag, int ordinal) const {
    return absl::StrReplaceAll(flags_.String(flag), {{"{}", std::to_string(ordinal)}});
  }

  // Returns the ordinal of the member's pod, or -1 for a member outside the StatefulSet.
  int OrdinalOf(const pb::Member& member) const {
    for (int ordinal = 0; ordinal < kPodsMax; ++ordinal) {
      if (std::ranges::count(member.peerurls(), Url("peer-url", ordinal)) > 0) {
        return ordinal;
      }
    }
    return -1;
  }

  // Returns the client URLs of the other pods. There is always one, although its pod may not exist.
  Words OtherEndpoints(int replicas) const {
    Words out;
    for (int ordinal = 0; ordinal < std::clamp(replicas, 2, kPodsMax); ++ordinal) {
      if (ordinal != ordinal_) {
        out.push_back(Url("client-url", ordinal));
      }
    }
    return out;
  }

  client::Options OptionsFor(Words endpoints) const {
    client::Options options = session_.options();
    options.endpoints = std::move(endpoints);
    options.command_timeout = flags_.Duration("command-timeout");
    options.on_no_response = nullptr;
    return options;
  }

  // Returns the linearizable member list. Creates `client` if it is null, and resets it on failure.
  static StatusOr<MemberList> ListMembers(const client::Options& options,
                                          std::unique_ptr<client::Client>& client) {
    if (client == nullptr) {
      MS_ASSIGN_OR_RETURN(client, client::Client::Create(options, options.command_timeout));
    }
    StatusOr<MemberList> list = client->MemberList();
    if (!list.ok()) {
      client.reset();
    }
    return list;
  }

  // Returns the member list as this pod's own member reports it.
  StatusOr<MemberList> ListOwnCluster() {
    MS_ASSIGN_OR_RETURN(const member::LogIdentity ids, IdentityIn(data_dir_));
    const std::string url = Url("client-url", ordinal_);
    MS_ASSIGN_OR_RETURN(MemberList list, ListMembers(OptionsFor({url}), own_client_));
    if (list.header().member_id() != ids.member.value()) {
      own_client_.reset();
      return Unavailable(url + " leads to another member; DNS may be out of date");
    }
    return list;
  }

  void Warn(const char* message, const Status& status) {
    if (!status.ok() && warnings_.Allow(SystemClock().Now())) {
      MS_LOG(kWarn, message).Error(Message(status));
    }
  }

  // ---- Starting the member. The error Aborted ends the command, and any other is retried.

  Words IdentityFlags(const std::string& dir) const {
    return {"--name=" + name_, "--data-dir=" + dir,
            "--initial-advertise-peer-urls=" + Url("peer-url", ordinal_)};
  }

  Words ServerCommand(const std::string& dir, Words flags) const {
    flags.push_back("--advertise-client-urls=" + Url("client-url", ordinal_));
    return Concat(Concat(command_, IdentityFlags(dir)), flags);
  }

  // Returns the flags that make the server join at `endpoints`, or finish an interrupted join.
  StatusOr<Words> JoinFlags(const Words& endpoints) const {
    Words out = {"--join=" + Join(endpoints, ",")};
    if (const client::Options& login = session_.options(); !login.user.empty()) {
      // The server inherits this file, which keeps the password off the disk.
      const int file = ::memfd_create("credentials", 0);
      const std::string text = login.user + ":" + login.password;
      if (file < 0 || ::write(file, text.data(), text.size()) != std::ssize(text)) {
        return Annotate(absl::StatusCode::kAborted, ErrnoStatus("store the credentials", errno));
      }
      out.push_back(fmt::format("--join-credentials-file=/proc/self/fd/{}", file));
    }
    return out;
  }

  // Returns the flags with which the server starts. First creates the cluster if there is none.
  StatusOr<Words> ChooseFlags() {
    const StatusOr<ClusterRecord> record = api_.ReadRecord();
    member::Options member;
    member.data_dir = data_dir_;
    if (member::HasMember(PosixFileSystem(), member)) {
      MS_RETURN_IF_ERROR(CheckNoRestoreIsPending(record));
      Warn("starting without the cluster record", record.status());
      return FlagsWithData(record.value_or(ClusterRecord()));
    }
    MS_RETURN_IF_ERROR(record.status());
    MS_ASSIGN_OR_RETURN(const int replicas, api_.Replicas());
    if (ordinal_ >= replicas) {
      return Unavailable(fmt::format("the StatefulSet has only {} replicas", replicas));
    }
    if (record->cluster_id == 0 && ordinal_ == 0 && !AnyOtherResponds(replicas)) {
      if (const Status status = CreateCluster(); !status.ok()) {
        return Annotate(absl::StatusCode::kAborted, status, "cannot create the cluster: ");
      }
    } else if (const auto ids = IdentityIn(new_dir_);
               !ids.ok() || ids->cluster.value() != record->cluster_id) {
      return FlagsWithoutData(*record, replicas);
    }
    // This start or an interrupted one has created the cluster and its record.
    MS_RETURN_IF_ERROR(PosixFileSystem().RemoveTree(data_dir_ + "/member"));
    MS_RETURN_IF_ERROR(RenameDurably(new_dir_, data_dir_));
    return FlagsWithData({});
  }

  // Returns Unavailable if a restore is requested and the record is known to be missing. An old
  // volume would otherwise bring back its cluster and that cluster's record, and prevent the restore.
  Status CheckNoRestoreIsPending(const StatusOr<ClusterRecord>& record) const {
    if (flags_.Strings("restore-command").empty() || !record.ok() || record->cluster_id != 0) {
      return absl::OkStatus();
    }
    return Unavailable(fmt::format(
        "this volume has data, but a restore is requested and the ConfigMap {} does not exist; to "
        "restore, delete this pod and its PersistentVolumeClaim; to keep the data, unset "
        "restore.from and delete all pods",
        api_.RecordName()));
  }

  // Returns Aborted if the volume and the record belong to different clusters.
  Status CheckVolumeMatches(const ClusterRecord& record) const {
    const auto ids = IdentityIn(data_dir_);
    if (!ids.ok() || record.cluster_id == 0 || record.cluster_id == ids->cluster.value()) {
      return absl::OkStatus();
    }
    return absl::AbortedError(
        fmt::format("this volume belongs to cluster {:x}, but the ConfigMap {} names cluster {:x}; "
                    "to join that cluster, delete this pod and its PersistentVolumeClaim",
                    ids->cluster.value(), api_.RecordName(), record.cluster_id));
  }

  StatusOr<Words> FlagsWithData(const ClusterRecord& record) const {
    MS_RETURN_IF_ERROR(CheckVolumeMatches(record));
    if (record.forced_pod == name_) {
      // The annotation is never left over, so the server must obey even if its last start was forced.
      MS_RETURN_IF_ERROR(
          PosixFileSystem().RemoveTree(data_dir_ + "/member" + member::kForceUsedFile));
      MS_RETURN_IF_ERROR(api_.ClearForcedPod());
      return Words{"--force-new-cluster"};
    }
    return JoinFlags(OtherEndpoints(ordinal_));
  }

  StatusOr<Words> FlagsWithoutData(const ClusterRecord& record, int replicas) const {
    std::unique_ptr<client::Client> client;
    const StatusOr<MemberList> list = ListMembers(OptionsFor(OtherEndpoints(replicas)), client);
    if (!list.ok()) {
      return Unavailable(fmt::format(
          "this pod has no data, and no other pod reports a quorum ({}); {}",
          Message(list.status()),
          record.cluster_id == 0
              ? "pod 0 creates the cluster, so read its log"
              : fmt::format("no new cluster is created while the ConfigMap {} exists. See "
                            "docs/kubernetes/helm-operations.md",
                            api_.RecordName())));
    }
    if (record.cluster_id != 0 && record.cluster_id != list->header().cluster_id()) {
      return Unavailable("a member of another cluster has responded; DNS may be out of date");
    }
    Words cluster;
    bool is_voter = false;
    for (const pb::Member& member : list->members()) {
      const bool is_own = OrdinalOf(member) == ordinal_;
      if (is_own && member.islearner()) {
        MS_RETURN_IF_ERROR(client->MemberRemove(member.id()).status());
      }
      is_voter = is_voter || (is_own && !member.islearner());
      for (const std::string& url : member.peerurls()) {
        cluster.push_back((is_own ? name_ : fmt::format("{:x}", member.id())) + "=" + url);
      }
    }
    if (is_voter) {
      return Words{"--initial-cluster-state=existing", "--initial-cluster=" + Join(cluster, ",")};
    }
    return JoinFlags(OtherEndpoints(replicas));
  }

  // Returns true if another pod runs a member, even one without a quorum.
  bool AnyOtherResponds(int replicas) const {
    client::Options options = OptionsFor(OtherEndpoints(replicas));
    options.user.clear();  // A login needs a quorum.
    const auto client = client::Client::Create(options);
    const Status status = client.ok() ? (*client)->Status().status() : client.status();
    return !absl::IsDeadlineExceeded(status) && !absl::IsUnavailable(status);
  }

  // Creates or restores a cluster of one member in `new_dir_`, and then creates its record.
  Status CreateCluster() {
    MS_LOG(kInfo, "creating the cluster, because it has no record")
        .Str("config-map", api_.RecordName());
    MS_RETURN_IF_ERROR(PosixFileSystem().RemoveTree(new_dir_));
    // The random token gives the cluster an ID that no volume of an earlier cluster has.
    const Words first = {fmt::format("--initial-cluster={}={}", name_, Url("peer-url", 0)),
                         fmt::format("--initial-cluster-token={:x}", SystemRandom().Next64())};
    ChildProcess child;
    if (const Words& restore = flags_.Strings("restore-command"); !restore.empty()) {
      MS_RETURN_IF_ERROR(child.Start(Concat(Concat(restore, IdentityFlags(new_dir_)), first)));
      if (const int code = child.Wait(); code != kExitOk) {
        return Unavailable(fmt::format("the restore has exited with code {}", code));
      }
    }
    // This run is hidden from clients, from the probes and from the backup target.
    const std::string url = Url("client-url", 0), host(SplitUrl(url).host);
    const std::string local = absl::StrReplaceAll(url, {{"//" + host, "//127.0.0.1"}});
    const Words hidden = {"--listen-client-urls=" + local, "--listen-metrics-urls="};
    MS_RETURN_IF_ERROR(
        child.Start(ServerCommand(new_dir_, Concat(first, hidden)), "MAINSTAY_BACKUP_"));
    client::Options options = OptionsFor({local});
    options.tls.server_name = host;
    while (child.IsRunning()) {
      std::this_thread::sleep_for(kRetryPause);
      std::unique_ptr<client::Client> client;
      const StatusOr<MemberList> list = ListMembers(options, client);
      const Status status = list.ok() ? EnableAuthentication(*client) : list.status();
      if (status.ok()) {
        child.Stop();
        return api_.CreateRecord(list->header().cluster_id());
      }
      Warn("cannot use the new cluster yet; a restored one needs its old root password", status);
    }
    return Unavailable(fmt::format("the server has exited with code {}", child.Wait()));
  }

  // Enables authentication if the session has a user. After one success it does nothing, so that it
  // does not undo an operator's `auth disable`.
  Status EnableAuthentication(client::Client& client) {
    const client::Options& login = session_.options();
    if (login.user.empty() || authentication_checked_) {
      return absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(const pb::AuthStatusResponse state, client.AuthStatus());
    if (!state.enabled()) {
      pb::AuthUserAddRequest user;
      user.set_name(login.user);
      user.set_password(login.password);
      const Status added = client.UserAdd(user).status();
      MS_RETURN_IF_ERROR(EtcdErrorOf(added) == Error::kUserAlreadyExist
                             ? client.UserChangePassword(login.user, login.password).status()
                             : added);
      MS_RETURN_IF_ERROR(client.UserGrantRole(login.user, "root").status());
      MS_RETURN_IF_ERROR(client.AuthEnable().status());
    }
    authentication_checked_ = true;
    return absl::OkStatus();
  }

  // ---- While the member runs

  // Waits for --check-every. Returns false as soon as the server has ended or the pod terminates.
  bool AwaitNextCheck(ChildProcess& server) const {
    const MonoTime end = SystemClock().Now() + flags_.Duration("check-every");
    while (server.IsRunning() && !g_terminating.load()) {
      if (SystemClock().Now() >= end) {
        return true;
      }
      std::this_thread::sleep_for(kSignalPoll);
    }
    return false;
  }

  // Creates a missing record, removes a leftover force-new-cluster annotation, enables
  // authentication, and removes the members of surplus pods. Does nothing without a quorum.
  Status Reconcile() {
    MS_ASSIGN_OR_RETURN(const ClusterRecord record, api_.ReadRecord());
    MS_RETURN_IF_ERROR(CheckVolumeMatches(record));
    MS_ASSIGN_OR_RETURN(const MemberList list, ListOwnCluster());
    if (record.cluster_id == 0) {
      MS_RETURN_IF_ERROR(api_.CreateRecord(list.header().cluster_id()));
    }
    // The record was read before the list, so the quorum is newer than the annotation.
    if (!record.forced_pod.empty()) {
      MS_LOG(kWarn, "removing the force-new-cluster annotation, because the cluster has a quorum")
          .Str("pod", record.forced_pod);
      MS_RETURN_IF_ERROR(api_.ClearForcedPod());
    }
    MS_RETURN_IF_ERROR(EnableAuthentication(*own_client_));
    return RemoveSurplus(list);
  }

  // Removes the members of surplus pods. The server refuses a removal that endangers the quorum, so
  // this tries each of them. `list` must be the latest result of ListOwnCluster().
  Status RemoveSurplus(const MemberList& list) {
    // Read the size after the list, so that a member that has just joined never looks surplus.
    MS_ASSIGN_OR_RETURN(const int replicas, api_.Replicas());
    Status result;
    for (const pb::Member& member : list.members()) {
      if (replicas > 0 && OrdinalOf(member) >= replicas) {
        const Status status = own_client_->MemberRemove(member.id()).status();
        if (status.ok()) {
          MS_LOG(kInfo, "removed the member of a surplus pod").Str("name", member.name());
        }
        result.Update(status);
      }
    }
    return result;
  }

  // Keeps the server running until the surplus members are removed, which may need its vote.
  void ShrinkBeforeStop(ChildProcess& server) {
    const MonoTime began = SystemClock().Now();
    bool shrinks = false;
    Status status;
    while (SystemClock().Now() - began < (shrinks ? kShrinkWaitMax : kSizeWaitMax)) {
      const StatusOr<int> replicas = api_.Replicas();
      status = replicas.status();
      // The StatefulSet and the permission to read it are gone after `helm uninstall`.
      if (!server.IsRunning() || (status.ok() ? *replicas == 0 : !absl::IsUnavailable(status))) {
        return;
      }
      if (status.ok()) {
        const StatusOr<MemberList> list = ListOwnCluster();
        status = list.ok() ? RemoveSurplus(*list) : list.status();
        shrinks = shrinks || list.ok() || ordinal_ >= *replicas;
        if (status.ok() || !shrinks) {
          return;
        }
      }
      std::this_thread::sleep_for(kRetryPause);
    }
    MS_LOG(kWarn, "stopping although the cluster may have surplus members")
        .Error(Message(status))
        .Str("advice", "if it loses its quorum, scale the StatefulSet back to its earlier size");
  }

  // Returns true if a quorum of the member's cluster no longer lists it, and false if unsure.
  bool WasRemoved() const {
    const auto ids = IdentityIn(data_dir_);
    if (!ids.ok()) {
      return false;
    }
    std::unique_ptr<client::Client> client;
    const auto list =
        ListMembers(OptionsFor(OtherEndpoints(api_.Replicas().value_or(ordinal_))), client);
    return list.ok() && list->header().cluster_id() == ids->cluster.value() &&
           std::ranges::count(list->members(), ids->member.value(), &pb::Member::id) == 0;
  }

  Status MoveDataAside() const {
    const std::string aside = data_dir_ + ".removed";
    MS_RETURN_IF_ERROR(PosixFileSystem().RemoveTree(aside));
    MS_RETURN_IF_ERROR(RenameDurably(data_dir_, aside));
    MS_LOG(kWarn, "moved the data of a removed member aside; the pod joins at its next start")
        .Str("path", aside);
    return absl::OkStatus();
  }

  const FlagSet& flags_;
  const Words& command_;
  const Session& session_;
  const std::string name_;
  const int ordinal_;
  const std::string data_dir_, new_dir_;
  const KubernetesApi api_;
  std::unique_ptr<client::Client> own_client_;  // Null while the own member reports no quorum.
  bool authentication_checked_ = false;
  LogLimit warnings_{kRepeatedWarningWindow};
};

int RunPod(Invocation& in) {
  const std::string name = in.flags.String("name");
  const size_t dash = name.rfind('-');
  const int ordinal = ToInteger<int>(name.substr(dash + 1)).value_or(kPodsMax);
  if (dash == std::string::npos || ordinal >= kPodsMax) {
    return Fail(kExitBadArguments,
                fmt::format("--name must end with an ordinal below {}, as in store-0", kPodsMax));
  }
  for (const char* flag : {"client-url", "peer-url"}) {
    if (in.flags.String(flag).find("{}") == std::string::npos) {
      return Fail(kExitBadArguments, fmt::format("--{} must have {{}} for the ordinal", flag));
    }
  }
  if (in.args.empty() || in.flags.String("volume").empty()) {
    return Fail(kExitBadArguments, "run-pod needs --volume, and the server's command after --");
  }
  Session session;
  MS_RETURN_IF_FAILED(session.Open(in));
  // The server reads only one line of --join-credentials-file, so no pod could join the first one.
  if (session.options().password.find_first_of("\r\n") != std::string::npos) {
    return Fail(kExitBadArguments,
                "the password contains a line break; create its Secret again without one");
  }
  SetLogFormat(LogFormat::kJson);
  const StatusOr<int> code = Pod(in, session, name.substr(0, dash), ordinal).Run();
  return code.ok() ? *code : Fail(kExitError, Message(code.status()));
}

}  // namespace

Command RunPodCommand() {
  using enum FlagType;
  return {
      .name = "run-pod",
      .arguments = "[options] -- <server command>",
      .summary = "Runs a member in a pod of the Helm chart",
      .description =
          "Runs the server in a pod of a StatefulSet. It creates, joins or rejoins the\n"
          "cluster, and removes members when the StatefulSet shrinks. With --user root, it\n"
          "also enables authentication. The Helm chart runs this command in every pod.",
      .group = "Cluster maintenance commands",
      .flags =
          {{"name", 0, kString, "", "name of the pod, which ends with its ordinal"},
           {"volume", 0, kString, "", "directory whose subdirectory data holds the member"},
           {"client-url", 0, kString, "", "client URL of each pod, with {} for the ordinal"},
           {"peer-url", 0, kString, "", "peer URL of each pod, with {} for the ordinal"},
           {"restore-command", 0, kStrings, "",
            "comma-separated words of a mainstayutl command that supplies a new cluster's data"},
           {"check-every", 0, kDuration, "10s",
            "how often to compare the cluster with the StatefulSet"},
           {"kubernetes-url", 0, kString, "https://kubernetes.default.svc",
            "URL of the Kubernetes API"},
           {"service-account-dir", 0, kString, "/var/run/secrets/kubernetes.io/serviceaccount",
            "directory with the files token, namespace and ca.crt"}},
      .run = RunPod};
}

}  // namespace mainstay::cmd
