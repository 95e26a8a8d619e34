// Package base has what all layers of the state machine share: its hash function, time arithmetic, errors, a few limits,
// and the switch for seeded bugs.
package base
