// Package top is the full-screen view of a cluster for terminals.
//
//	Reader ──► Look (what one refresh saw) ──► history (rates, sparklines, news)
//	                                              │
//	            keys, size ──► Model ◄────────────┘ ──► view: header, page, footer
//
// A Look holds plain values, and all drawing is a function of the Model, so tests draw
// a fixed one and compare. Any master answers the reads, after the client has caught up with
// the leader. A refresh that takes long makes the next one wait longer, so that looking
// never becomes load.
package top
