// Package servertest runs a master for the tests of its protocols. Applications use package tasktest.
package servertest
