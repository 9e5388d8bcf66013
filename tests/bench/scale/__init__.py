"""The scale run, which docs/internals/scale-run.md describes."""
