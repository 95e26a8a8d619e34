// Package clustermap reads the cluster map, a file that assigns queues to clusters. The Python and
// TypeScript SDKs read the same file by the same rules, and all SDKs share the test cases in
// sdk/testdata/clustermap.json.
//
//	read.go    the types, and reading the file
//	fields.go  parsing and validating single fields
//	lookup.go  finding a cluster by queue or by name
package clustermap
