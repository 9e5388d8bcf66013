// Tests that users, roles and permissions behave as in etcd and are stored in etcd's encoding, and
// that they load back unchanged. tests/go/conformance compares the behavior with a real etcd.
#include "store/auth/store.h"

#include <gtest/gtest.h>

#include "proto/authpb/auth.pb.h"
#include "store/backend/backend.h"

namespace mainstay::auth {
namespace {

const std::string kToTheEnd(1, '\0');

class StoreTest : public ::testing::Test {
 protected:
  // Applies `change` as one Raft entry and returns its error. Also checks that a failed change
  // writes nothing. A successful change must write something, unless `expects_writes_` is false.
  Error Do(const std::function<Error(backend::WriteBatch&)>& change) {
    backend::WriteBatch batch;
    const Error error = change(batch);
    EXPECT_EQ(batch.empty(), error != Error::kOk || !expects_writes_);
    index_ = index_.Next();
    EXPECT_TRUE(backend_->Write(batch, {index_, Term(1)}).ok());
    return error;
  }
  Error AddUser(const std::string& name, const std::string& password = "hash") {
    return Do([&](auto& batch) { return store_.AddUser(name, password, false, batch); });
  }
  Error AddRole(const std::string& name) {
    return Do([&](auto& batch) { return store_.AddRole(name, batch); });
  }
  Error Grant(const std::string& user, const std::string& role) {
    return Do([&](auto& batch) { return store_.GrantRole(user, role, batch); });
  }
  Error Permit(const std::string& role, const Permission& permission) {
    return Do([&](auto& batch) { return store_.GrantPermission(role, permission, batch); });
  }
  std::string ReadEntry(std::string_view bucket, std::string_view key) {
    std::string value;
    EXPECT_TRUE(backend_->Get(nullptr, backend::StateKey(bucket, key), &value).ok());
    return value;
  }
  View ReadBack() {
    View out;
    for (const std::string_view bucket : kBuckets) {
      EXPECT_TRUE(backend::ForEachBucketEntry(*backend_, nullptr, bucket,
                                              [&](std::string_view key, std::string_view value) {
                                                return LoadEntry(bucket, key, value, &out);
                                              })
                      .ok());
    }
    return out;
  }

  std::unique_ptr<backend::MemoryBackend> backend_ = backend::NewMemoryBackend();
  Store store_;
  Index index_;
  bool expects_writes_ = true;
};

TEST_F(StoreTest, EntriesAreEtcdsMessages) {
  ASSERT_EQ(AddUser("alice", "$2a$10$x"), Error::kOk);
  ASSERT_EQ(AddRole("r"), Error::kOk);
  ASSERT_EQ(Grant("alice", "r"), Error::kOk);
  ASSERT_EQ(Permit("r", {kPermitReadWrite, "b", "c"}), Error::kOk);
  ASSERT_EQ(Permit("r", {kPermitRead, "a", kToTheEnd}), Error::kOk);

  authpb::User user;
  user.set_name("alice");
  user.set_password("$2a$10$x");
  user.add_roles("r");
  user.mutable_options();
  EXPECT_EQ(ReadEntry("authUsers", "alice"), user.SerializeAsString());
  authpb::Role role;
  role.set_name("r");
  authpb::Permission* first = role.add_keypermission();
  first->set_key("a");
  first->set_range_end(kToTheEnd);
  authpb::Permission* second = role.add_keypermission();
  second->set_permtype(authpb::Permission::READWRITE);
  second->set_key("b");
  second->set_range_end("c");
  EXPECT_EQ(ReadEntry("authRoles", "r"), role.SerializeAsString());
  EXPECT_EQ(ReadEntry("auth", "authRevision"), std::string("\0\0\0\0\0\0\0\6", 8));
  EXPECT_EQ(ReadEntry("auth", "authEnabled"), "");
}

TEST_F(StoreTest, ReloadedStoreGrantsTheSamePermissions) {
  ASSERT_EQ(AddUser("root"), Error::kOk);
  ASSERT_EQ(Grant("root", "root"), Error::kOk);
  ASSERT_EQ(AddUser("alice"), Error::kOk);
  ASSERT_EQ(AddRole("r"), Error::kOk);
  ASSERT_EQ(Permit("r", {kPermitRead, "a", "c"}), Error::kOk);
  ASSERT_EQ(Grant("alice", "r"), Error::kOk);
  ASSERT_EQ(Do([&](auto& batch) { return store_.Enable(batch); }), Error::kOk);
  const View view = ReadBack();
  EXPECT_TRUE(view.enabled);
  EXPECT_EQ(view.revision, store_.view()->revision);
  for (const View& one : {view, *store_.view()}) {
    EXPECT_EQ(one.MayUse("alice", 7, Use::kRead, "a", "c"), Error::kOk);
    EXPECT_EQ(one.MayUse("alice", 7, Use::kWrite, "a", "c"), Error::kPermissionDenied);
    EXPECT_EQ(one.MayUse("alice", 7, Use::kRead, "a", "d"), Error::kPermissionDenied);
    EXPECT_EQ(one.MayUse("alice", 6, Use::kRead, "a", "c"), Error::kAuthOldRevision);
    EXPECT_EQ(one.MayUse("", 0, Use::kRead, "a", "c"), Error::kUserEmpty);
    EXPECT_EQ(one.MayUse("bob", 7, Use::kRead, "a", "c"), Error::kPermissionDenied);
    EXPECT_EQ(one.MayUse("root", 7, Use::kWrite, "a", kToTheEnd), Error::kOk);
    EXPECT_EQ(one.MayManage("root"), Error::kOk);
    EXPECT_EQ(one.MayManage("alice"), Error::kPermissionDenied);
    EXPECT_EQ(one.MayManage("bob"), Error::kUserNotFound);
    EXPECT_EQ(one.MayManage(""), Error::kUserEmpty);
  }
}

TEST_F(StoreTest, ChangingOrDeletingARoleAffectsItsUsers) {
  ASSERT_EQ(AddUser("alice"), Error::kOk);
  ASSERT_EQ(AddRole("r"), Error::kOk);
  ASSERT_EQ(Grant("alice", "r"), Error::kOk);
  const auto may = [&] {
    return store_.view()->MayUse("alice", 100, Use::kRead, "a", "") == Error::kOk;
  };
  EXPECT_FALSE(may());
  ASSERT_EQ(Permit("r", {kPermitRead, "a", ""}), Error::kOk);
  EXPECT_TRUE(may());
  ASSERT_EQ(Permit("r", {kPermitWrite, "a", ""}), Error::kOk);
  EXPECT_FALSE(may());
  ASSERT_EQ(Permit("r", {kPermitReadWrite, "a", ""}), Error::kOk);
  EXPECT_TRUE(may());
  ASSERT_EQ(Do([&](auto& batch) { return store_.DeleteRole("r", batch); }), Error::kOk);
  EXPECT_FALSE(may());
  EXPECT_EQ(DecodeUser(ReadEntry("authUsers", "alice"))->roles, std::vector<std::string>());
}

TEST_F(StoreTest, NoOpDoesNotIncreaseTheAuthRevision) {
  ASSERT_EQ(AddUser("root"), Error::kOk);
  ASSERT_EQ(Grant("root", "root"), Error::kOk);
  EXPECT_EQ(store_.view()->revision, 3u);
  expects_writes_ = false;
  EXPECT_EQ(Grant("root", "root"), Error::kOk);
  EXPECT_EQ(AddUser("root"), Error::kUserAlreadyExist);
  EXPECT_EQ(Grant("root", "r"), Error::kRoleNotFound);
  EXPECT_EQ(Do([&](auto& batch) {
              store_.Disable(batch);
              return Error::kOk;
            }),
            Error::kOk);
  EXPECT_EQ(store_.view()->revision, 3u);
}

TEST_F(StoreTest, UserWithoutAPasswordCannotGetOne) {
  ASSERT_EQ(Do([&](auto& batch) { return store_.AddUser("c", "hash", true, batch); }), Error::kOk);
  ASSERT_EQ(Do([&](auto& batch) { return store_.ChangePassword("c", "hash", batch); }), Error::kOk);
  const std::optional<User> user = DecodeUser(ReadEntry("authUsers", "c"));
  EXPECT_EQ(user->password, "");
  EXPECT_EQ(user->no_password, true);
  EXPECT_EQ(Do([&](auto& batch) { return store_.AddUser("d", std::nullopt, false, batch); }),
            Error::kNoPasswordUser);
}

}  // namespace
}  // namespace mainstay::auth
