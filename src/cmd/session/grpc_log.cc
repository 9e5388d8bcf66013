#include "cmd/session/grpc_log.h"

#include <grpcpp/version_info.h>

#if GRPC_CPP_VERSION_MAJOR == 1 && GRPC_CPP_VERSION_MINOR < 65

#include <grpc/support/log.h>

void mainstay::cmd::RedirectGrpcLog(GrpcLogReceiver receiver) {
  static const GrpcLogReceiver kReceiver = receiver;
  gpr_set_log_function([](gpr_log_func_args* args) { kReceiver(args->message); });
}

#else

#include "absl/base/no_destructor.h"
#include "absl/log/globals.h"
#include "absl/log/initialize.h"
#include "absl/log/log_sink_registry.h"

#include "base/common/status.h"

void mainstay::cmd::RedirectGrpcLog(GrpcLogReceiver receiver) {
  class Sink final : public absl::LogSink {
   public:
    explicit Sink(GrpcLogReceiver to) : to_(to) {
      absl::InitializeLog();
      absl::SetStderrThreshold(absl::LogSeverityAtLeast::kFatal);
      absl::AddLogSink(this);
    }
    void Send(const absl::LogEntry& entry) override { to_(FromAbsl(entry.text_message())); }

   private:
    const GrpcLogReceiver to_;
  };
  static absl::NoDestructor<Sink> sink(receiver);  // gRPC's threads outlive main().
}

#endif
