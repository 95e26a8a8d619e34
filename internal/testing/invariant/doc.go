// Package invariant marks the test failures that prove a bug even if they never recur, such as a
// lost or repeated task. devtools/testreport does not rerun a test whose output contains the
// marker. verify/checker, and the function invariant in the tests of the other SDKs, write the same
// marker.
package invariant
