// Implements the `auth`, `user` and `role` commands of mainstayctl.
#include <fmt/format.h>

#include <cctype>
#include <iostream>

#include "absl/strings/ascii.h"

#include "base/common/error_table.h"
#include "base/common/status.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {
namespace {

constexpr std::string_view kAuthGroup = "Authentication commands";
constexpr std::string_view kExclusive = "--from-key and --prefix flags are mutually exclusive";

// Connects to the cluster, sends one request by calling `call`, and prints the response as
// formatted by `print`. Returns the exit code.
template <class Response>
int CallAndPrint(Invocation& in,
                 const std::function<absl::StatusOr<Response>(client::Client&)>& call,
                 const std::function<Printed(const Printer&, const Response&)>& print) {
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const absl::StatusOr<Response> response = call(*to.client);
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  return Print(print(to.session.printer(), *response));
}

// Like CallAndPrint(), but for commands whose output is only a confirmation. `simple` is the
// confirmation text for the default output format. With `-w fields`, only the response header is
// printed.
template <class Response>
int CallAndConfirm(Invocation& in,
                   const std::function<absl::StatusOr<Response>(client::Client&)>& call,
                   const std::string& simple) {
  return CallAndPrint<Response>(in, call, [&](const Printer& printer, const Response& response) {
    return printer.HeaderOnly(response, response.header(), simple);
  });
}

int RunEnable(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments, "auth enable command does not accept any arguments");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const client::CallOptions timed = to.session.Timed();
  absl::Status status = to.client->AuthEnable(timed).status();
  // Authentication can be enabled only if the user "root" has the role "root". Like etcdctl, create
  // and grant that role if necessary, and then try again.
  if (EtcdErrorOf(status) == Error::kRootRoleNotExist) {
    status = to.client->RoleAdd("root", timed).status();
    if (status.ok()) {
      status = to.client->UserGrantRole("root", "root", timed).status();
    }
    if (status.ok()) {
      status = to.client->AuthEnable(timed).status();
    }
  }
  MS_RETURN_IF_FAILED(ExitAfterCall(status));
  Out("Authentication Enabled\n");
  return kExitOk;
}

int RunDisable(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments, "auth disable command does not accept any arguments");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response = to.client->AuthDisable(to.session.Timed());
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  Out("Authentication Disabled\n");
  return kExitOk;
}

int RunAuthStatus(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments, "auth status command does not accept any arguments");
  }
  return CallAndPrint<pb::AuthStatusResponse>(
      in, [](client::Client& client) { return client.AuthStatus(); },
      [](const Printer& printer, const pb::AuthStatusResponse& response) {
        return printer.Plain(response, fmt::format("Authentication Status: {}\nAuthRevision: {}\n",
                                                   response.enabled(), response.authrevision()));
      });
}

int ReadNewPassword(const Invocation& in, const std::string& user, std::string& password) {
  if (!in.flags.Bool("interactive")) {
    // Read only the first word of the first line, as etcdctl does with Scanf("%s"). An empty line
    // gives an empty password.
    while (std::isblank(std::cin.peek()) != 0) {
      std::cin.ignore();
    }
    std::cin >> std::noskipws >> password;
    return kExitOk;
  }
  password = PromptForPassword(fmt::format("Password of {}: ", user));
  if (password.empty()) {
    return Fail(kExitBadArguments, "empty password");
  }
  if (PromptForPassword(fmt::format("Type password of {} again for confirmation: ", user)) !=
      password) {
    return Fail(kExitBadArguments, "given passwords are different");
  }
  return kExitOk;
}

int RunUserAdd(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "user add command requires user name as its argument");
  }
  pb::AuthUserAddRequest request;
  std::string user = in.args[0];
  std::string password;
  const size_t colon = user.find(':');
  if (in.flags.Bool("no-password")) {
    request.mutable_options()->set_no_password(true);
  } else if (!in.flags.String("new-user-password").empty()) {
    password = in.flags.String("new-user-password");
  } else if (colon != std::string::npos) {
    password = user.substr(colon + 1);
    user.resize(colon);
    if (user.empty()) {
      return Fail(kExitBadArguments, "empty user name is not allowed");
    }
  } else {
    MS_RETURN_IF_FAILED(ReadNewPassword(in, user, password));
  }
  request.set_name(user);
  request.set_password(password);
  request.mutable_options();
  return CallAndConfirm<pb::AuthUserAddResponse>(
      in, [&](client::Client& client) { return client.UserAdd(request); },
      fmt::format("User {} created\n", user));
}

int RunUserDelete(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "user delete command requires user name as its argument");
  }
  return CallAndConfirm<pb::AuthUserDeleteResponse>(
      in, [&](client::Client& client) { return client.UserDelete(in.args[0]); },
      fmt::format("User {} deleted\n", in.args[0]));
}

int RunUserGet(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "user get command requires user name as its argument");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const std::string& name = in.args[0];
  const auto response = to.client->UserGet(name);
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  if (!in.flags.Bool("detail")) {
    std::string roles;
    for (const std::string& role : response->roles()) {
      roles += " " + role;
    }
    return Print(
        to.session.printer().Plain(*response, fmt::format("User: {}\nRoles:{}\n", name, roles)));
  }
  Out(fmt::format("User: {}\n", name));
  for (const std::string& role : response->roles()) {
    Out("\n");
    const auto permissions = to.client->RoleGet(role);
    MS_RETURN_IF_FAILED(ExitAfterCall(permissions.status()));
    MS_RETURN_IF_FAILED(Print(to.session.printer().RoleGet(role, *permissions)));
  }
  return kExitOk;
}

int RunUserList(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments, "user list command requires no arguments");
  }
  return CallAndPrint<pb::AuthUserListResponse>(
      in, [](client::Client& client) { return client.UserList(); },
      [](const Printer& printer, const pb::AuthUserListResponse& response) {
        std::string names;
        for (const std::string& user : response.users()) {
          names += user + "\n";
        }
        return printer.Plain(response, names);
      });
}

int RunPasswd(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "user passwd command requires user name as its argument");
  }
  std::string password;
  MS_RETURN_IF_FAILED(ReadNewPassword(in, in.args[0], password));
  return CallAndConfirm<pb::AuthUserChangePasswordResponse>(
      in, [&](client::Client& client) { return client.UserChangePassword(in.args[0], password); },
      "Password updated\n");
}

int RunGrantRole(Invocation& in) {
  if (in.args.size() != 2) {
    return Fail(kExitBadArguments,
                "user grant command requires user name and role name as its argument");
  }
  return CallAndConfirm<pb::AuthUserGrantRoleResponse>(
      in, [&](client::Client& client) { return client.UserGrantRole(in.args[0], in.args[1]); },
      fmt::format("Role {} is granted to user {}\n", in.args[1], in.args[0]));
}

int RunRevokeRole(Invocation& in) {
  if (in.args.size() != 2) {
    return Fail(kExitBadArguments,
                "user revoke-role requires user name and role name as its argument");
  }
  return CallAndConfirm<pb::AuthUserRevokeRoleResponse>(
      in, [&](client::Client& client) { return client.UserRevokeRole(in.args[0], in.args[1]); },
      fmt::format("Role {} is revoked from user {}\n", in.args[1], in.args[0]));
}

int RunRoleAdd(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "role add command requires role name as its argument");
  }
  return CallAndConfirm<pb::AuthRoleAddResponse>(
      in, [&](client::Client& client) { return client.RoleAdd(in.args[0]); },
      fmt::format("Role {} created\n", in.args[0]));
}

int RunRoleDelete(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "role delete command requires role name as its argument");
  }
  return CallAndConfirm<pb::AuthRoleDeleteResponse>(
      in, [&](client::Client& client) { return client.RoleDelete(in.args[0]); },
      fmt::format("Role {} deleted\n", in.args[0]));
}

int RunRoleGet(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "role get command requires role name as its argument");
  }
  return CallAndPrint<pb::AuthRoleGetResponse>(
      in, [&](client::Client& client) { return client.RoleGet(in.args[0]); },
      [&](const Printer& printer, const pb::AuthRoleGetResponse& response) {
        return printer.RoleGet(in.args[0], response);
      });
}

int RunRoleList(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments, "role list command requires no arguments");
  }
  return CallAndPrint<pb::AuthRoleListResponse>(
      in, [](client::Client& client) { return client.RoleList(); },
      [](const Printer& printer, const pb::AuthRoleListResponse& response) {
        return printer.RoleList(response);
      });
}

// Computes the `key` and range `end` of a permission from --prefix, --from-key and the arguments
// starting at index `first`. Returns an exit code.
int PermissionRange(const Invocation& in, size_t first, std::string& key, std::string& end) {
  const bool prefix = in.flags.Bool("prefix");
  const bool from_key = in.flags.Bool("from-key");
  const std::string open_end(1, '\0');
  key = in.args[first];
  const bool has_end = in.args.size() > first + 1;
  if (prefix && from_key && (key.empty() || !has_end)) {
    return Fail(kExitBadArguments, kExclusive);
  }
  if (key.empty()) {
    key = open_end;
    end = prefix || from_key ? open_end : "";
    return kExitOk;
  }
  if (has_end && (prefix || from_key)) {
    return Fail(kExitBadArguments, fmt::format("unexpected endkey argument with --{} flag",
                                               prefix ? "prefix" : "from-key"));
  }
  end = has_end ? in.args[first + 1] : prefix ? client::PrefixEnd(key) : from_key ? open_end : "";
  return kExitOk;
}

int RunGrantPermission(Invocation& in) {
  if (in.args.size() < 3) {
    return Fail(kExitBadArguments,
                "role grant command requires role name, permission type, and key [endkey] as its "
                "argument");
  }
  authpb::Permission::Type type{};
  if (!authpb::Permission::Type_Parse(absl::AsciiStrToUpper(in.args[1]), &type)) {
    return Fail(kExitBadArguments, fmt::format("invalid permission type: {}", in.args[1]));
  }
  std::string key, end;
  MS_RETURN_IF_FAILED(PermissionRange(in, 2, key, end));
  pb::AuthRoleGrantPermissionRequest request;
  request.set_name(in.args[0]);
  request.mutable_perm()->set_permtype(type);
  request.mutable_perm()->set_key(key);
  request.mutable_perm()->set_range_end(end);
  return CallAndConfirm<pb::AuthRoleGrantPermissionResponse>(
      in, [&](client::Client& client) { return client.RoleGrantPermission(request); },
      fmt::format("Role {} updated\n", in.args[0]));
}

int RunRevokePermission(Invocation& in) {
  if (in.args.size() < 2) {
    return Fail(
        kExitBadArguments,
        "role revoke-permission command requires role name and key [endkey] as its argument");
  }
  std::string key, end;
  MS_RETURN_IF_FAILED(PermissionRange(in, 1, key, end));
  pb::AuthRoleRevokePermissionRequest request;
  request.set_role(in.args[0]);
  request.set_key(key);
  request.set_range_end(end);
  const std::string& shown = in.args[1];
  const std::string what = end.empty() ? "key " + shown
                           : end == std::string(1, '\0')
                               ? fmt::format("range [{}, <open ended>", shown)
                               : fmt::format("range [{}, {})", shown, end);
  return CallAndConfirm<pb::AuthRoleRevokePermissionResponse>(
      in, [&](client::Client& client) { return client.RoleRevokePermission(request); },
      fmt::format("Permission of {} is revoked from role {}\n", what, in.args[0]));
}

}  // namespace

Command AuthCommand() {
  return {
      .name = "auth",
      .summary = "Commands that enable, disable and report on authentication",
      .group = std::string(kAuthGroup),
      .subcommands = {{.name = "enable",
                       .summary = "Enables authentication; the user root must already exist",
                       .run = RunEnable},
                      {.name = "disable", .summary = "Disables authentication", .run = RunDisable},
                      {.name = "status",
                       .summary = "Shows whether authentication is enabled",
                       .run = RunAuthStatus}}};
}

Command UserCommand() {
  const FlagSpec interactive{
      "interactive", 0, FlagType::kBool, "true",
      "prompt for the password; with --interactive=false, read it from stdin instead"};
  Command add{.name = "add",
              .arguments = "<user name or user:password> [options]",
              .summary = "Creates a user",
              .flags = {interactive,
                        {"new-user-password", 0, FlagType::kString, "",
                         "password of the new user; the user name may then contain a colon"},
                        {"no-password", 0, FlagType::kBool, "false",
                         "create a user without a password, who can authenticate only with a "
                         "client certificate"}},
              .run = RunUserAdd};
  Command get{
      .name = "get",
      .arguments = "<user name> [options]",
      .summary = "Shows a user's roles",
      .flags = {{"detail", 0, FlagType::kBool, "false", "also show the permissions of each role"}},
      .run = RunUserGet};
  Command passwd{.name = "passwd",
                 .arguments = "<user name> [options]",
                 .summary = "Changes a user's password",
                 .flags = {interactive},
                 .run = RunPasswd};
  return {.name = "user",
          .summary = "Commands that manage users and their roles",
          .group = std::string(kAuthGroup),
          .subcommands = {add,
                          {.name = "delete",
                           .arguments = "<user name>",
                           .summary = "Deletes a user",
                           .run = RunUserDelete},
                          get,
                          {.name = "list", .summary = "Lists all users", .run = RunUserList},
                          passwd,
                          {.name = "grant-role",
                           .arguments = "<user name> <role name>",
                           .summary = "Grants a role to a user",
                           .run = RunGrantRole},
                          {.name = "revoke-role",
                           .arguments = "<user name> <role name>",
                           .summary = "Revokes a role from a user",
                           .run = RunRevokeRole}}};
}

Command RoleCommand() {
  const std::vector<FlagSpec> range{
      {"prefix", 0, FlagType::kBool, "false", "cover all keys that start with <key>"},
      {"from-key", 0, FlagType::kBool, "false",
       "cover all keys that are greater than or equal to <key> in byte order"}};
  Command grant{.name = "grant-permission",
                .arguments = "[options] <role name> <permission type> <key> [endkey]",
                .summary = "Grants a role access to a key or a range of keys",
                .description =
                    "Grants a role access to <key>, or to the range [key, endkey). The permission\n"
                    "type is read, write or readwrite.",
                .flags = range,
                .run = RunGrantPermission};
  Command revoke{.name = "revoke-permission",
                 .arguments = "<role name> <key> [endkey]",
                 .summary = "Revokes a role's access to a key or a range of keys",
                 .flags = range,
                 .run = RunRevokePermission};
  return {.name = "role",
          .summary = "Commands that manage roles and their permissions",
          .group = std::string(kAuthGroup),
          .subcommands = {{.name = "add",
                           .arguments = "<role name>",
                           .summary = "Creates a role",
                           .run = RunRoleAdd},
                          {.name = "delete",
                           .arguments = "<role name>",
                           .summary = "Deletes a role",
                           .run = RunRoleDelete},
                          {.name = "get",
                           .arguments = "<role name>",
                           .summary = "Shows a role's permissions",
                           .run = RunRoleGet},
                          {.name = "list", .summary = "Lists all roles", .run = RunRoleList},
                          grant,
                          revoke}};
}

}  // namespace mainstay::cmd
