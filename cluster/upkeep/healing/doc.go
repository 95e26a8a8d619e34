// Package healing detects corruption in a master's files, and repairs it from memory or from
// another master. It moves data that cannot be repaired aside, so that the master can rejoin.
package healing
