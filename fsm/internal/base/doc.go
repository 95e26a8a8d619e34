// Package base contains the definitions that all layers of the state machine share: the hash
// function, time arithmetic, errors, a few limits, and the switch for seeded bugs.
package base
