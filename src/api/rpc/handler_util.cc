#include "api/rpc/handler_util.h"

namespace mainstay::api {

ResponseHeader MakeHeader(const Call& call, int64_t revision) {
  call.trace().revision = revision;
  ResponseHeader header = ServerOf(call).Header();
  header.revision = revision;
  return header;
}

ResponseHeader MakeHeader(const Call& call, const member::Reply& reply) {
  ResponseHeader header = MakeHeader(call, reply.revision);
  header.raft_term = reply.raft_term;
  return header;
}

ResponseHeader MakeCurrentHeader(const Call& call) {
  return MakeHeader(call, ServerOf(call).View().revision());
}

void TraceWrite(CallTrace& trace, const member::WriteTimes& times) {
  if (times.apply_began == MonoTime{0}) {
    return;
  }
  trace.proposed_at = times.appended;
  trace.applied_at = times.replied;
  trace.Lap(CallPhase::kQueue, times.appended);
  trace.Lap(CallPhase::kLogSync, times.committed);
  trace.Lap(CallPhase::kQueue, times.apply_began);
  trace.Lap(CallPhase::kApply, times.replied);
  trace.waits_for = CallPhase::kQueue;
  trace.uncharged.busy += times.apply_took;
}

void FinishError(const CallPtr& call, const member::Reply& reply) {
  if (call->loop().stalls().SendsAwayAfter(*call, reply.error)) {
    return;
  }
  GrpcStatus status = ToStatus(reply.error);
  if (const auto* detail = std::get_if<member::ErrorDetail>(&reply.body)) {
    status.detail = detail->text;
  }
  call->Finish(std::move(status));
}

void FinishMalformed(const CallPtr& call) {
  FinishInternalError(call, Internal("a request in canonical form does not decode"));
}

void FinishInternalError(const CallPtr& call, const Status& status) {
  if (absl::IsResourceExhausted(status)) {
    return call->Finish({Code::kResourceExhausted, std::string(Message(status))});
  }
  MS_LOG(kError, "a request failed for an internal reason")
      .Str("method", call->method().path)
      .Error(Message(status));
  call->Finish(ReadFailureStatus(status));
}

void FinishSlowReader(Call& call, Error error, std::string_view reason) {
  MS_LOG(kWarn, "ended a call because its client reads too slowly")
      .Str("service", call.method().service)
      .Str("method", call.method().name)
      .Str("remote-addr", call.client_address())
      .Str("reason", reason);
  call.loop().services().metrics().slow_readers_ended->Add();
  call.Finish(ToStatus(error));
}

void FinishFailedRead(const CallPtr& call, const Status& status, Error if_revoked) {
  if (absl::IsAborted(status)) {
    return FinishSlowReader(*call, if_revoked, Message(status));
  }
  FinishInternalError(call, status);
}

std::optional<std::string_view> TokenOf(const Call& call) {
  const std::optional<std::string_view> token = call.Metadata("token");
  return token.has_value() ? token : call.Metadata("authorization");
}

std::optional<std::string_view> CertificateUser(const Call& call) {
  // A certificate identifies the client only if --client-cert-auth is set. If a grpc-gateway has
  // forwarded the request, the certificate belongs to the gateway and not to the client.
  const bool identifies = const_cast<Call&>(call).loop().services().options().client_certificates &&
                          !call.Metadata("grpcgateway-accept").has_value();
  return identifies ? call.certificate_name() : std::nullopt;
}

ErrorOr<member::RequestInfo> IdentifyCaller(const Call& call) {
  call.trace().identified = true;
  member::RequestInfo who;
  // The trace still has the address if the connection is gone. An empty address would make a lease
  // revocation look like an expiry.
  const CallSubject& subject = call.trace().subject;
  const std::string_view address = call.client_address();
  who.client_address = address.empty() ? subject.address.view() : address;
  member::Server& server = ServerOf(call);
  if (server.authorizer().enabled()) {
    const member::Credentials credentials{TokenOf(call), CertificateUser(call)};
    if (const Error error = server.logins().Identify(credentials, &who); error != Error::kOk) {
      return error;
    }
    if (!who.username.empty()) {
      call.trace().subject.user.Set(who.username);
    }
  }
  if (who.username.empty()) {
    who.certificate_name = subject.user.view();
  }
  return who;
}

Error CheckPermission(const Call& call, std::span<const member::Operation> operations) {
  if (!ServerOf(call).authorizer().enabled()) {
    return Error::kOk;
  }
  const ErrorOr<member::RequestInfo> who = IdentifyCaller(call);
  return who.ok() ? ServerOf(call).Authorize(*who, operations) : who.error();
}

bool Permitted(const CallPtr& call, std::span<const member::Operation> operations) {
  const Error error = CheckPermission(*call, operations);
  if (error != Error::kOk) {
    FinishError(call, error);
  }
  return error == Error::kOk;
}

bool Permitted(const CallPtr& call, member::Access access) {
  const member::Operation operation{.access = access};
  return Permitted(call, {&operation, 1});
}

}  // namespace mainstay::api
