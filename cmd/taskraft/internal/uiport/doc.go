// Package uiport serves a loopback proxy through which one browser sees the dashboard of a cluster
// that has a cluster key. The proxy authenticates to the masters on the user's behalf, so the
// browser needs neither a certificate nor a token, and shows no certificate warning.
//
// Every user of the machine can reach the port. A browser gets in with a one-time code, and then
// has a cookie. The code is passed in a file that only the user may read, because ps shows a
// browser's arguments to everybody. All pages are below a random path, because browsers send
// cookies to all ports of a host, and other users may listen on those ports.
//
//	port.go     access control
//	masters.go  connecting to a master that responds
//	file.go     the file that the browser opens
package uiport
