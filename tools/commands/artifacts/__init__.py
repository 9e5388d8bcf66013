"""The parts of tools/package. docs/internals/release.md describes them."""
