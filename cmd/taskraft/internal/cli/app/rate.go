package app

import (
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/quantity"
)

// RateValue returns a Value that parses N/PERIOD, as in 100/s, 10/m or 5/10s. It leaves the burst alone.
func RateValue(p *client.RateLimit) settings.Value { return rateValue{p} }

type rateValue struct{ p *client.RateLimit }

func (v rateValue) Set(texts []string) error {
	invalid := &settings.Invalid{Problem: "not a rate", Want: "N/PERIOD, as in 100/s, 10/m or 5/10s; N at most 1000000, PERIOD 1ms to 24h, at most one per microsecond"}
	n, d, err := quantity.ParseRate(texts[0])
	if err != nil || n == 0 || n > 1_000_000 || d < max(time.Millisecond, time.Duration(n)*time.Microsecond) || d > 24*time.Hour {
		return invalid
	}
	v.p.Tokens, v.p.Period = uint32(n), d
	return nil
}

func (v rateValue) String() string {
	if v.p.Tokens == 0 {
		return ""
	}
	return quantity.FormatRate(v.p.Tokens, v.p.Period)
}
