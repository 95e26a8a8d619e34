package accesscmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/quantity"
)

// submitRate is the value of --rate: the number of tasks per second that a token's clients may
// submit.
type submitRate struct {
	isSet     bool
	perSecond uint32 // 0 means unlimited
}

// submitRateValue parses --rate, which is "N/s" or "none".
type submitRateValue struct{ p *submitRate }

// maxSubmitRate is the highest rate that the masters accept, in tasks per second.
const maxSubmitRate = 1_000_000

func (v submitRateValue) Set(texts []string) error {
	s := strings.TrimSpace(texts[0])
	if strings.EqualFold(s, "none") {
		*v.p = submitRate{isSet: true}
		return nil
	}
	n, period, err := quantity.ParseRate(s)
	if err != nil || period != time.Second || n == 0 || n > maxSubmitRate {
		return &settings.Invalid{Problem: "not a task rate", Want: "N/s, as in 100/s, up to 1000000/s; or none"}
	}
	*v.p = submitRate{true, uint32(n)}
	return nil
}

func (v submitRateValue) String() string {
	if v.p.perSecond == 0 {
		return ""
	}
	return submitRateText(v.p.perSecond)
}

func submitRateText(n uint32) string { return fmt.Sprintf("%d/s", n) }
