// Package top implements the full-screen terminal view of a cluster.
//
//	Reader ──► Snapshot (one refresh) ──► history (rates, sparklines, notices)
//	                                         │
//	       keys, size ──► Model ◄────────────┘ ──► view: header, page, footer
//
// A Snapshot holds plain values, and all drawing is a function of the Model, so tests draw a fixed
// Model and compare the result. Any master serves the reads, once the client has caught up with the
// leader. A slow refresh delays the next refresh, so that monitoring does not add significant load.
package top
