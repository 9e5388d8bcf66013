"""The release gate, and the test suites that have no command of their own."""
