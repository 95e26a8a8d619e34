// Package feature defines the feature level that each feature requires. Code compares a cluster's
// level with these constants and never with a number, so moving a feature to another level takes a
// change of one line.
//
// A feature needs a level if it makes the state machine decide, write or hash anything differently
// from the last release, because masters of both versions apply the same log during an upgrade. The
// constants of a released level never change. scripts/releases.txt lists the released levels.
package feature
