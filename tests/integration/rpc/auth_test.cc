// Tests that roles limit what each user can read and write while authentication is enabled. The
// tests send gRPC requests with tokens to an in-process member. tests/go/conformance compares all
// auth calls and errors with a real etcd.
#include "proto/mainstay/admin.pb.h"
#include "tests/integration/rpc/client.h"

namespace mainstay::testing {
namespace {

using grpc::StatusCode;

const Outcome kDenied{StatusCode::PERMISSION_DENIED, "etcdserver: permission denied"};
const Outcome kNoMember{StatusCode::INVALID_ARGUMENT, "etcdserver: user name is empty"};
const Outcome kWrongToken{StatusCode::UNAUTHENTICATED, "etcdserver: invalid auth token"};

class AuthTest : public RpcTest {
 protected:
  using Auth = pb::Auth::Stub;

  static ThreadedMember::Config Config() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.server.bcrypt_cost = 4;
    return config;
  }
  AuthTest() : RpcTest(Config()) {}

  std::string LogIn(const std::string& name) {
    pb::AuthenticateRequest request;
    request.set_name(name);
    request.set_password(name);
    pb::AuthenticateResponse response;
    EXPECT_EQ(Call(*auth_, &Auth::Authenticate, request, &response), kOkOutcome);
    return response.token();
  }
  // Creates the users root and u, and enables authentication. User u may read and write [a, c).
  void SetUp() override {
    for (const char* name : {"root", "u"}) {
      pb::AuthUserAddRequest add;
      add.set_name(name);
      add.set_password(name);
      ASSERT_EQ(Call(*auth_, &Auth::UserAdd, add), kOkOutcome);
    }
    pb::AuthRoleAddRequest role;
    role.set_name("r");
    ASSERT_EQ(Call(*auth_, &Auth::RoleAdd, role), kOkOutcome);
    pb::AuthRoleGrantPermissionRequest permission;
    permission.set_name("r");
    permission.mutable_perm()->set_permtype(authpb::Permission::READWRITE);
    permission.mutable_perm()->set_key("a");
    permission.mutable_perm()->set_range_end("c");
    ASSERT_EQ(Call(*auth_, &Auth::RoleGrantPermission, permission), kOkOutcome);
    for (const auto& [user, granted_role] : {std::pair("root", "root"), std::pair("u", "r")}) {
      pb::AuthUserGrantRoleRequest grant;
      grant.set_user(user);
      grant.set_role(granted_role);
      ASSERT_EQ(Call(*auth_, &Auth::UserGrantRole, grant), kOkOutcome);
    }
    ASSERT_EQ(Call(*auth_, &Auth::AuthEnable, pb::AuthEnableRequest()), kOkOutcome);
    user_token_ = LogIn("u");
    root_token_ = LogIn("root");
  }
  Outcome Read(const std::string& token, const std::string& key, const std::string& end = "") {
    pb::RangeRequest request;
    request.set_key(key);
    request.set_range_end(end);
    return Call(*kv_, &pb::KV::Stub::Range, request, nullptr, token);
  }
  Outcome Write(const std::string& token, const std::string& key) {
    pb::PutRequest request;
    request.set_key(key);
    return Call(*kv_, &pb::KV::Stub::Put, request, nullptr, token);
  }

  std::string user_token_, root_token_;
};

TEST_F(AuthTest, RolesLimitReadsAndWrites) {
  EXPECT_EQ(Write(user_token_, "a"), kOkOutcome);
  EXPECT_EQ(Write(user_token_, "c"), kDenied);
  EXPECT_EQ(Write(root_token_, "c"), kOkOutcome);
  EXPECT_EQ(Write("", "a"), kNoMember);
  EXPECT_EQ(Write("abcdefghijklmnop.1", "a"), kWrongToken);
  EXPECT_EQ(Read(user_token_, "a", "c"), kOkOutcome);
  EXPECT_EQ(Read(user_token_, "a", "d"), kDenied);
  EXPECT_EQ(Read(user_token_, "a", std::string(1, '\0')), kDenied);
  EXPECT_EQ(Read(root_token_, "a", std::string(1, '\0')), kOkOutcome);
  EXPECT_EQ(Read("", "a"), kNoMember);
}

TEST_F(AuthTest, OnlyRootMayCallAnyAdminMethod) {
  const google::protobuf::ServiceDescriptor& admin = *AdminFile::descriptor()->file()->service(0);
  for (int i = 0; i < admin.method_count(); ++i) {
    const std::string path = "/mainstay.Admin/" + std::string(admin.method(i)->name());
    // An empty message is a valid request of every type.
    EXPECT_EQ(CallWithBytes(path, "", user_token_), kDenied) << path;
    EXPECT_EQ(CallWithBytes(path, ""), kNoMember) << path;
    EXPECT_NE(CallWithBytes(path, "", root_token_), kDenied) << path;
  }
}

TEST_F(AuthTest, TxnNeedsPermissionForBothBranches) {
  pb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_key("a");
  txn.add_failure()->mutable_request_txn()->add_failure()->mutable_request_delete_range()->set_key(
      "foreign");
  EXPECT_EQ(Call(*kv_, &pb::KV::Stub::Txn, txn, nullptr, user_token_), kDenied);
  EXPECT_EQ(Call(*kv_, &pb::KV::Stub::Txn, txn, nullptr, root_token_), kOkOutcome);
}

TEST_F(AuthTest, ARestartKeepsUsersAndForgetsTokens) {
  member_.Stop();
  member_.Start();
  Reconnect();
  EXPECT_EQ(Read("", "a"), kNoMember);
  EXPECT_EQ(Read(user_token_, "a"), kWrongToken);
  EXPECT_EQ(Read(LogIn("u"), "a"), kOkOutcome);
}

// The member revokes expired leases by itself, and must not need a token to do so.
TEST_F(AuthTest, LeasesExpireWhileAuthIsEnabled) {
  pb::LeaseGrantRequest grant;
  grant.set_ttl(1);
  pb::LeaseGrantResponse lease;
  ASSERT_EQ(Call(*lease_, &pb::Lease::Stub::LeaseGrant, grant, &lease, root_token_), kOkOutcome);
  CallContext context(root_token_);
  auto watch = watch_->Watch(&context);
  pb::WatchRequest create;
  create.mutable_create_request()->set_key("foreign");
  ASSERT_TRUE(watch->Write(create));
  pb::PutRequest put;
  put.set_key("foreign");
  put.set_lease(lease.id());
  ASSERT_EQ(Call(*kv_, &pb::KV::Stub::Put, put, nullptr, root_token_), kOkOutcome);
  mvccpb::Event::EventType last = mvccpb::Event::PUT;
  pb::WatchResponse response;
  while (last == mvccpb::Event::PUT && watch->Read(&response)) {
    for (const mvccpb::Event& event : response.events()) {
      last = event.type();
    }
  }
  EXPECT_EQ(last, mvccpb::Event::DELETE);
  context.TryCancel();
  watch->Finish();
}

}  // namespace
}  // namespace mainstay::testing
