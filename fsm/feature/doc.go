// Package feature names the feature level that each feature needs. Code compares a cluster's level with
// these constants and never with a number, so a feature moves to another level by a change of its line.
//
// A feature needs a level if it makes the state machine decide, write or hash anything differently from
// the last release, because masters of both versions apply one log during an upgrade. The constants of a
// released level never change: scripts/releases.txt lists those levels.
package feature
