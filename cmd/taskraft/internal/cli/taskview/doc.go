// Package taskview shows tasks as tables and as detailed views, and explains why a task is waiting.
package taskview
