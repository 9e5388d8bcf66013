// objstore::CredentialChain finds credentials for S3 as the AWS SDKs do, and refreshes temporary
// credentials before they expire.
//
// If --backup-credentials-file is set, it is the only source. Otherwise the chain uses the first of
// these sources that is configured, in the order of the AWS CLI:
//
//   1. AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
//   2. a role that the profile assumes with other credentials
//   3. a web identity token
//   4. the keys in the profile
//   5. the container credentials endpoint (ECS, EKS Pod Identity)
//   6. the EC2 instance metadata service (IMDSv2)
//
// Invariants  I1 A source that is configured but fails is an error. The chain never continues with
//                the next source, which would be another identity.
//             I2 Once a source has supplied credentials, the chain uses only that source.
//             I3 Error messages contain no credentials and no tokens.
// Threads     The class is not thread-safe. Get() blocks while it calls a credential service.
// Limits      A request to a credential service takes at most 10 seconds, unless
//             AWS_METADATA_SERVICE_TIMEOUT allows more. Its response may have 64 KiB.
// Sources     "Standardized credential providers" in the AWS SDKs and Tools Reference Guide.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/common/status.h"
#include "base/common/work_control.h"
#include "base/fetch/http_client.h"
#include "objstore/aws_config.h"
#include "objstore/s3_protocol.h"

namespace mainstay::objstore {

// Credentials and their origin.
struct AwsIdentity {
  S3Credentials credentials{};
  std::string source{};               // Completes the phrase "the credentials from".
  std::optional<WallTime> expires{};  // Not set for keys from a file or from the environment.
  // The region of the EC2 instance. It is set only if the credentials stem from the instance's role
  // and no region is configured.
  std::string region{};
};

struct CredentialParams {
  using HttpFunction = std::function<StatusOr<fetch::HttpResponse>(const fetch::HttpRequest&)>;

  AwsEnvironment env;
  std::string credentials_file{};  // The value of --backup-credentials-file.
  std::string bucket_region{};     // The region in the backup URL, if it has one.
  HttpFunction call_sts{};         // Follows the proxy variables.
  HttpFunction call_local{};       // Calls the container or metadata service, never by a proxy.
  WorkControl control{};           // The WorkControl that cancels these two functions.
};

class CredentialChain {
 public:
  // Creates a chain without reading any file or calling any service.
  explicit CredentialChain(CredentialParams params);

  // Returns the credentials for the next request. Keys in files are read again by every call.
  // Temporary credentials are cached, and are refreshed 15 minutes before they expire, or halfway
  // if they last less than 30 minutes. If the refresh fails, Get() logs a warning and returns the
  // cached credentials for as long as they are valid.
  //
  // Returns PermissionDenied if there are no credentials or a service refuses them, Unavailable if
  // a later attempt may succeed, or the error of the WorkControl.
  StatusOr<AwsIdentity> Get();
  // Forgets the cached credentials, after a server has rejected them as expired. Returns false if
  // there were none, in which case Get() has no way to obtain newer ones.
  bool Discard();

 private:
  StatusOr<AwsIdentity> Find();

  const CredentialParams params_;
  std::optional<size_t> chosen_source_;
  std::optional<AwsIdentity> cached_;
  MonoTime refresh_at_{}, valid_until_{};
};

}  // namespace mainstay::objstore
