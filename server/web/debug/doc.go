// Package debug serves the data that `taskraft debug bundle` collects from a master: its settings,
// its recent log and Go's runtime profiles. Each master serves its own data, with or without a
// leader. Package web requires the admin role for these paths.
package debug
