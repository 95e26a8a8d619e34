// Package settings derives flags, environment variables, configuration file keys and their help
// texts from one table.
//
// A command describes each of its settings with one Row. The rows define the flags (Bind), the
// TASKRAFT_* variables, the keys of the YAML file (ReadFile), the usage texts and the output of
// `taskraft config show`. Resolve takes each value from the source with the highest precedence:
//
//	flag > environment > file > context > default
//
// Resolve returns all problems together, and each problem lists the ways in which its setting can
// be specified. The package binds no ports and writes nothing. The only file that it opens is the
// configuration file.
//
//	row.go       Row and Table
//	flags.go     rows as pflag flags, and unknown flags
//	file.go      strict YAML: unknown and duplicate keys, encodings
//	resolve.go   precedence, environment, problems
//	value.go     values: text, numbers, durations, sizes, choices
//	pairs.go     values: key=value, and commas within lists
//	path.go      values: files and directories
//	address.go   values: listen and dial addresses
//	suggest.go   suggestions for mistyped names and values
package settings
