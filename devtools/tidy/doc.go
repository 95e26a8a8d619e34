// Package tidy contains only tests, which enforce the rules in CONTRIBUTING.md: the allowed imports
// of each package, a pure state machine, documented names, pinned dependencies, and tests that wait
// for events instead of sleeping. Each failure message includes the reason for its rule.
package tidy
