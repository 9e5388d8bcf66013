// Implements `recover-quorum`, which etcdctl does not have. It only reads and prints, because the
// steps stop and start processes on several hosts. See docs/recovery.md#the-quorum-is-lost.
#include <fmt/format.h>

#include <algorithm>

#include "base/common/text.h"
#include "base/common/url.h"
#include "client/probe.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/recovery/archive_end.h"
#include "cmd/ctl/recovery/survivors.h"
#include "cmd/utl/snapshot_source.h"
#include "cmd/utl/stopped_member.h"

namespace mainstay::cmd {
namespace {

// Chooses the data from which the cluster continues, and describes the choice and the steps.
class RecoveryPlan {
 public:
  RecoveryPlan(const FlagSet& flags, const Survivors& survivors, std::optional<ArchiveEnd> archive)
      : flags_(flags),
        survivors_(survivors),
        first_(survivors.Newest()),
        name_(survivors.Name(first_.identity.member)),
        archive_(std::move(archive)),
        from_archive_(archive_ && archive_->is_newest) {}

  StatusOr<std::string> Text(const Session& session) {
    if (first_.store_faulty && !from_archive_) {
      return FailedPrecondition(name_ +
                                " is the newest survivor, but its store is faulty. See "
                                "docs/recovery.md#if-the-store-is-not-replaced, "
                                "or stop it to plan without its writes");
    }
    text_ =
        RenderRows(session,
                   {"source", "found at", "committed", "last entry", "term", "revision", "behind"},
                   Rows()) +
        "\n";
    Say("Newest:  ", from_archive_ ? "the backup archive" : name_);
    SayLoss();
    SayWarnings();
    text_ += "\nNothing has been changed. To recover:\n\n";
    if (flags_.Bool("helm")) {
      MS_RETURN_IF_ERROR(SayChartSteps());
    } else {
      SayHostSteps(session);
    }
    return text_;
  }

 private:
  uint64_t kept_index() const { return from_archive_ ? archive_->index : first_.last_index(); }

  void Say(std::string_view label, const std::string& sentences) {
    text_ += label;
    AppendWrapped(sentences, label.size(), text_);
  }

  TableRows Rows() const {
    const auto behind = [this](uint64_t index) {
      return std::to_string(kept_index() - std::min(index, kept_index()));
    };
    TableRows rows;
    for (const Survivor& one : survivors_.found) {
      // Entries that end in another term may have been replaced, so they do not count.
      const bool same_log =
          one.last_entry && first_.last_entry && one.last_entry->first == first_.last_entry->first;
      rows.push_back({survivors_.Name(one.identity.member), one.identity.place,
                      std::to_string(one.commit_index),
                      one.last_entry ? std::to_string(one.last_index()) : "unknown",
                      one.last_entry ? std::to_string(one.last_entry->first) : "-",
                      std::to_string(one.revision),
                      behind(same_log ? one.last_index() : one.commit_index)});
    }
    std::ranges::sort(rows);
    if (archive_) {
      const std::string index = std::to_string(archive_->index);
      rows.push_back({"archive", "written " + TimeText(archive_->last_written), index, index, "-",
                      std::to_string(archive_->revision), behind(archive_->index)});
    }
    return rows;
  }

  void SayLoss() {
    std::vector<std::string> missing;
    for (const auto& [id, member] : first_.members) {
      if (!survivors_.Has(id.value())) {
        missing.push_back(survivors_.Name(id.value()));
      }
    }
    std::ranges::sort(missing);
    Say("Lost:    ", fmt::format("any write after entry {} that only the missing members have ({})",
                                 kept_index(), missing.empty() ? "none" : Join(missing, ", ")));
    const int64_t revision = from_archive_ ? archive_->revision : first_.revision;
    if (archive_ && archive_->highest_revision > revision) {
      Say("Warning: ", fmt::format("The cluster had reached revision {}, but this plan is only "
                                   "sure to keep revision {}.",
                                   archive_->highest_revision, revision));
    }
    for (const std::string& endpoint : survivors_.silent) {
      Say("Silent:  ", endpoint);
    }
  }

  void SayWarnings() {
    if (!archive_) {
      Say("Warning: ", "No backups were compared. If the cluster has any, give --from.");
    } else if (!archive_->doubt.empty()) {
      Say("Warning: ", "The archive may lack later writes, because " + archive_->doubt + ".");
    }
    if (from_archive_ && !archive_->continues_survivor) {
      Say("Warning: ", "The archive could not be compared with the last request of " + name_ +
                           ". If the hosts were reverted, it holds the discarded writes, and "
                           "--without-backups keeps those since the revert.");
    }
    for (const Survivor& one : survivors_.found) {
      const std::string name = survivors_.Name(one.identity.member);
      if (one.log_incomplete) {
        Say("Warning: ",
            name + " has lost entries of its WAL, so acknowledged writes may be missing.");
      } else if (const Survivor* const disputer = survivors_.FindDisputer(one)) {
        Say("Warning: ", fmt::format("{} does not count toward a quorum, because {} has recorded "
                                     "another data directory for it.",
                                     name, survivors_.Name(disputer->identity.member)));
      }
      if (!one.last_entry) {
        Say("Warning: ", name +
                             " does not report the end of its Raft log, which may hold more "
                             "writes. To compare those too, stop it and give its data directory.");
      } else if (one.last_index() > kept_index() && (from_archive_ || !first_.last_entry)) {
        Say("Warning: ",
            fmt::format(
                "The entries {} to {} of {} are dropped. They are not known to be committed.",
                kept_index() + 1, one.last_index(), name));
      }
    }
  }

  // Returns the command that writes the first member's new data into $DATA_DIR/recovered.
  std::string RestoreLine() const {
    std::string name = R"("${NAME:?}")", urls = R"("${PEER_URL:?}")", cluster = name + "=" + urls;
    if (const membership::Member* const member = survivors_.Describe(first_.identity.member)) {
      name = ShellWord(name_);
      urls = ShellWord(Join(member->peer_urls, ","));
      cluster = ShellWord(name_ + "=" + Join(member->peer_urls, "," + name_ + "="));
    }
    std::string line = fmt::format(
        R"(mainstayutl snapshot restore "${{DATA_DIR:?}}" --bump-revision {} --mark-compacted)",
        kRecoveryRevisionBump);
    if (from_archive_) {
      line = fmt::format("mainstayutl restore --at latest --lineage {} --from {}",
                         backup::LineageName(archive_->lineage), ShellWord(archive_->url));
      for (const char* flag :
           {"env-file", "backup-key-file", "backup-credentials-file", "scratch-dir"}) {
        if (const std::string value = FlagOrServerVariable(flags_, flag); !value.empty()) {
          line += fmt::format(" \\\n        --{} {}", flag, ShellWord(value));
        }
      }
    }
    return line + fmt::format(R"( \
        --data-dir "${{DATA_DIR:?}}/recovered" --name {} --initial-cluster {} \
        --initial-advertise-peer-urls {})",
                              name, cluster, urls);
  }

  Status SayChartSteps() {
    Say("1. ", "Make sure that the missing members are down and stay down.");
    if (from_archive_) {
      Say("2. ", "Follow \"Restore from backups\" in docs/helm.md.");
      return absl::OkStatus();
    }
    std::string pod = name_;
    if (survivors_.Describe(first_.identity.member) == nullptr) {
      // A pod's host name begins with its name, which is that of the StatefulSet and an ordinal.
      const std::string_view host = SplitUrlOrAddress(first_.identity.place).host;
      pod = host.substr(0, host.find('.'));
      if (pod.find('-') == std::string::npos) {
        return InvalidArgument(first_.identity.place + " names no pod; give the pods' DNS names");
      }
    }
    Say("2. ", "Run these commands in the release's namespace:");
    text_ += fmt::format(R"(
      kubectl annotate --overwrite configmap {0}-cluster force-new-cluster={1} &&
      kubectl delete pod {1}
)",
                         ShellWord(pod.substr(0, pod.rfind('-'))), ShellWord(pod));
    return absl::OkStatus();
  }

  void SayHostSteps(const Session& session) {
    const membership::Member* const member = survivors_.Describe(first_.identity.member);
    Say("1. ", "Stop all survivors. Make sure that the missing members are down and stay down.");
    Say("2. ",
        fmt::format("On the host of {}, as the user that runs it, set DATA_DIR to its data "
                    "directory{}. If it has a --wal-dir, first move those files to "
                    "$DATA_DIR/member/wal and remove that setting. Then run:",
                    name_,
                    member != nullptr ? "" : ", NAME to its name and PEER_URL to its peer URL"));
    text_ += fmt::format(R"(
      {} &&
      mv -T "$DATA_DIR/member" "$DATA_DIR/member.before-{}" &&
      mv -T "$DATA_DIR/recovered/member" "$DATA_DIR/member"

)",
                         RestoreLine(), first_.revision);
    Say("3. ", fmt::format("Start {} with its usual settings.{}", name_,
                           first_.runs_etcd ? " The new data needs Mainstay. To run etcd on it, "
                                              "see docs/migrate.md#go-back-to-etcd."
                                            : ""));
    const std::string url = member != nullptr && !member->client_urls.empty()
                                ? Join(member->client_urls, ",")
                                : client::RouteTo(session.options(), first_.identity.place).url;
    Say("4. ", fmt::format("Move the data directory of each other member aside, and add it again, "
                           "for example with --join={}",
                           url));
    Say("5. ", "Restart the clients that cache or watch, such as Kubernetes API servers.");
  }

  const FlagSet& flags_;
  const Survivors& survivors_;
  const Survivor& first_;  // The first member of the recovered cluster.
  const std::string name_;
  const std::optional<ArchiveEnd> archive_;
  const bool from_archive_;
  std::string text_;
};

Status PlanRecovery(const Invocation& in, const Session& session, const std::string& scratch) {
  if (session.printer().format() != Format::kSimple &&
      session.printer().format() != Format::kTable) {
    return InvalidArgument("recover-quorum supports only the output formats simple and table");
  }
  std::vector<std::string> endpoints = session.endpoints(), data_dirs;
  for (const std::string& argument : in.args) {
    const bool is_url = argument.starts_with("http://") || argument.starts_with("https://");
    (is_url ? endpoints : data_dirs).push_back(argument);
  }
  const std::vector<std::string>& wal_dirs = in.flags.Strings("source-wal-dir");
  if (!wal_dirs.empty() && wal_dirs.size() != data_dirs.size()) {
    return InvalidArgument("--source-wal-dir needs one WAL directory for each data directory");
  }
  Survivors survivors;
  for (size_t i = 0; i < data_dirs.size(); ++i) {
    if (const Status read = survivors.AddDirectory(
            data_dirs[i], wal_dirs.empty() ? "" : wal_dirs[i], scratch + "/copy");
        !read.ok()) {
      return Annotate(absl::StatusCode::kFailedPrecondition, read,
                      fmt::format("cannot compare {}: ", data_dirs[i]));
    }
  }
  survivors.AddRunning(session, endpoints);
  MS_RETURN_IF_ERROR(survivors.CheckQuorumIsLost());
  std::optional<ArchiveEnd> archive;
  const bool has_backups = !absl::IsNotFound(FindBackupUrl(in.flags).status()) ||
                           std::ranges::any_of(survivors.found, &Survivor::may_make_backups);
  if (has_backups && !in.flags.Bool("without-backups")) {
    const StatusOr<ArchiveEnd> end = ReadArchiveEnd(in.flags, survivors, scratch);
    if (!end.ok()) {
      return Annotate(absl::StatusCode::kFailedPrecondition, end.status(),
                      "cannot compare the backups: ",
                      "\nThey may be newer than the survivors. If there are none, or to continue "
                      "from the survivors, add --without-backups.");
    }
    archive = *end;
  }
  MS_ASSIGN_OR_RETURN(const std::string text,
                      RecoveryPlan(in.flags, survivors, archive).Text(session));
  Out(text);
  return absl::OkStatus();
}

int RunRecoverQuorum(Invocation& in) {
  // ScratchDir::Make() forks, so it must run before gRPC starts its threads.
  const auto scratch = ScratchDir::Make(in.flags.String("scratch-dir"));
  MS_RETURN_IF_FAILED(ExitWith(scratch.status()));
  Session session;
  MS_RETURN_IF_FAILED(session.Open(in));
  return ExitWith(PlanRecovery(in, session, (*scratch)->path()));
}

}  // namespace

Command RecoverQuorumCommand() {
  return WithEnvFile(
      {.name = "recover-quorum",
       .arguments = "[URL|DATA_DIR...]",
       .summary = "Finds the newest data after a loss of quorum, and prints the recovery steps",
       .description =
           "Compares the surviving members and the backups of a cluster that has lost its\n"
           "quorum. It says which is newest and what would be lost, and prints the steps that\n"
           "recover the cluster. It changes nothing, and needs no login.\n\n"
           "Give running members by URL or in --endpoints, and stopped members by their data\n"
           "directories. The command fails if the cluster has a quorum or can regain one, or\n"
           "if the survivors belong to different lineages. With a data directory of\n"
           "Mainstay, it needs the backup target or --without-backups.",
       .group = "Cluster maintenance commands",
       .flags = WithBackupFlags({kBackupUrlFlag,
                                 {"helm", 0, FlagType::kBool, "false",
                                  "print the steps for a release of the Helm chart"},
                                 {"without-backups", 0, FlagType::kBool, "false",
                                  "do not compare the backups, although they may be newer"},
                                 {"source-wal-dir", 0, FlagType::kStrings, "",
                                  "the --wal-dir of each DATA_DIR, in the same order"}}),
       .run = RunRecoverQuorum});
}

}  // namespace mainstay::cmd
