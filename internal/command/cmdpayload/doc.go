// Package cmdpayload reads and writes the payload of a task of the kind "command".
package cmdpayload
