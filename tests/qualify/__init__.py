"""The qualification of a release."""
