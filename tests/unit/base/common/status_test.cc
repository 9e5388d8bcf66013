// Tests the causes and the advice that a Status carries.
#include "base/common/status.h"

#include <gtest/gtest.h>

#include <cerrno>

namespace mainstay {
namespace {

TEST(CauseTest, TheCauseComesFromErrnoAndNotFromTheMessage) {
  EXPECT_EQ(CauseOf(ErrnoStatus("open /Too many open files", ENOENT)), Cause::kNone);
  EXPECT_EQ(CauseOf(ErrnoStatus("open /Input/output error", EMFILE)), Cause::kShortage);
  EXPECT_EQ(CauseOf(Internal("read: Input/output error")), Cause::kNone);
}

TEST(CauseTest, AnnotateKeepsTheCauseAndTheAdvice) {
  const Status inner = Annotate(WithAdvice(ErrnoStatus("write", ENOSPC), "free some"), "wal: ");
  EXPECT_TRUE(absl::IsResourceExhausted(inner));
  const Status outer = Annotate(absl::StatusCode::kDataLoss, inner, "(", ")");
  EXPECT_TRUE(absl::IsDataLoss(outer));
  EXPECT_EQ(Message(outer), "(wal: write: No space left on device)");
  EXPECT_EQ(CauseOf(outer), Cause::kDiskFull);
  EXPECT_EQ(AdviceOf(outer), "free some");
  EXPECT_EQ(Annotate(Status(), "wal: "), Status());
}

}  // namespace
}  // namespace mainstay
