package client

import (
	"cmp"
	"log/slog"
)

// warningHandler returns the function that receives the masters' warnings.
func (c Config) warningHandler() func(text string) {
	if c.OnWarning != nil {
		return c.OnWarning
	}
	log := c.Logger
	return func(text string) {
		cmp.Or(log, slog.Default()).Warn("taskraft call succeeded with a warning", slog.String("warning", text))
	}
}

// reportWarnings passes on the warnings of a response.
func (c *Client) reportWarnings(warnings []string) {
	for _, text := range warnings {
		c.onWarning(text)
	}
}
