// Package scheduled names the reasons why a task is SCHEDULED, for the CLI and the dashboard.
package scheduled
