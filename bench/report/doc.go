// Package report turns the results of many runs into medians, factors, a table, a JSON file and a
// chart.
//
//	summary.go   medians for each cell, system and client mode
//	table.go     the table for the terminal
//	file.go      peers.json
//	chart.go     peers.svg
package report
