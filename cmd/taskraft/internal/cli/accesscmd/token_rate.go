package accesscmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/quantity"
)

// submitRate is how many tasks a token's holders may submit in a second.
type submitRate struct {
	isSet     bool
	perSecond uint32 // 0: any number
}

// submitRateValue takes N/s, or none.
type submitRateValue struct{ p *submitRate }

// maxSubmitRate is what the masters accept.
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
