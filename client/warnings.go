package client

import (
	"cmp"
	"log/slog"
	"sync"
)

// maxLoggedWarnings is how many texts a client remembers, so that a loop of submits logs its warning once.
const maxLoggedWarnings = 1000

// warningHandler returns the function that receives the masters' warnings.
func (c Config) warningHandler() func(text string) {
	if c.OnWarning != nil {
		return c.OnWarning
	}
	log := c.Logger
	var mu sync.Mutex
	logged := make(map[string]bool)
	return func(text string) {
		mu.Lock()
		repeated := logged[text]
		if len(logged) == maxLoggedWarnings {
			clear(logged)
		}
		logged[text] = true
		mu.Unlock()
		if !repeated {
			cmp.Or(log, slog.Default()).Warn("taskraft call succeeded with a warning", slog.String("warning", text))
		}
	}
}

// reportWarnings passes on the warnings of a response.
func (c *Client) reportWarnings(warnings []string) {
	for _, text := range warnings {
		c.onWarning(text)
	}
}
