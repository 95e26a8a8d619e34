// Package peers tracks the other masters: their addresses, and the status that each reported in
// response to the last ping. Masters of different versions exchange its messages as JSON, so the
// names of their fields are frozen.
package peers
