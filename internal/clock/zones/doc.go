// Package zones loads time zones from the newest tz database at hand: the copy in the binary, or
// the host's if that has a later version. The choice is made once, so a process follows the same
// rules until it exits. Use this package instead of time.LoadLocation, which prefers the host's
// database however old it is.
//
// `make generate` writes tzdata.zip from the package that tools/tzdata/requirements.txt pins.
package zones
