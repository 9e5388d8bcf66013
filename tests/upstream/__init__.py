"""The runners of the test suites of other projects."""
