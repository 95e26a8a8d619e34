// Package localuser identifies the local user at the other end of a TCP connection, for masters
// that use plaintext.
//
// Only the kernel has this information. The package looks up one socket by its addresses and ports,
// and the kernel returns the user that created it (sock_diag(7), on Linux). Processes on other
// machines or in other network namespaces, such as containers, have no socket that this lookup can
// find. A user that is not mapped in the user namespace is reported as the overflow user.
//
//	owner.go            which users a master accepts
//	sockdiag_linux.go   the query to the kernel
package localuser
