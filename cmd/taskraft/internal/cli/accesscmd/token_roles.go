package accesscmd

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/input/quantity"
)

// roles lists the role names that --may accepts.
var roles = []string{
	string(rights.Watch), string(rights.Read), string(rights.Operate), string(rights.Submit),
	string(rights.Command), string(rights.Work), string(rights.Signal), string(rights.Backup), string(rights.Admin),
}

// rolesValue parses the --may flags, each of which is ROLE or ROLE:QUEUE,….
type rolesValue struct{ p *[]string }

func (v rolesValue) Set(texts []string) error {
	for _, s := range texts {
		if err := checkRole(s); err != nil {
			return fmt.Errorf("%q: %w", s, err)
		}
	}
	all, err := rights.Parse(texts)
	if err != nil {
		return &settings.Invalid{Problem: err.Error(), Want: "ROLE or ROLE:QUEUE,…"}
	}
	*v.p = all.Strings()
	return nil
}

func (v rolesValue) String() string { return strings.Join(*v.p, " ") }

// checkRole validates the role in a --may value, and suggests a correction for common mistakes.
func checkRole(s string) error {
	role, queues, hasQueues := strings.Cut(s, ":")
	if slices.Contains(roles, role) {
		return nil
	}
	invalid := &settings.Invalid{Problem: "no such role", Want: strings.Join(roles, ", ")}
	if name, value, found := strings.Cut(s, "="); found && slices.Contains(roles, name) {
		invalid.Problem = "separate the role from its queues with a colon"
		invalid.Do = "write " + name + ":" + value
		return invalid
	}
	if words := strings.FieldsFunc(role, func(r rune) bool { return r == ',' || r == ' ' }); len(words) > 1 && slices.Contains(roles, words[0]) {
		invalid.Problem = "several roles in one flag"
		invalid.Do = "write --may " + strings.Join(words, " --may ")
		return invalid
	}
	suggestion := strings.ToLower(strings.TrimSpace(role))
	if !slices.Contains(roles, suggestion) {
		suggestion = settings.Nearest(suggestion, slices.Values(roles))
	}
	if suggestion != "" && hasQueues {
		suggestion += ":" + queues
	}
	if suggestion != "" {
		invalid.Do = "did you mean " + suggestion + "?"
	}
	return invalid
}

// expiry is the value of --expires.
type expiry struct {
	isSet bool
	at    time.Time // zero means never
}

// expiryValue parses --expires, which is a duration from now, a time, or "never".
type expiryValue struct{ p *expiry }

func (v expiryValue) Set(texts []string) error {
	s := strings.TrimSpace(texts[0])
	*v.p = expiry{isSet: true}
	if strings.EqualFold(s, "never") {
		return nil
	}
	d, err := quantity.ParseDuration(s)
	v.p.at = time.Now().Add(d)
	if err != nil && strings.ContainsAny(s, "-:") { // the text looks like a date or time
		v.p.at, err = quantity.ParseTime(s, time.Local)
	}
	if err != nil {
		return settings.FromQuantityError(err)
	}
	if !v.p.at.After(time.Now()) {
		return &settings.Invalid{Problem: "the time is in the past", Want: "a duration like 90d, a future time, or never"}
	}
	return nil
}

func (v expiryValue) String() string {
	if v.p.at.IsZero() {
		return ""
	}
	return v.p.at.Format(time.RFC3339)
}

// networksValue parses --from, which lists IP addresses and CIDR prefixes.
type networksValue struct{ p *[]string }

func (v networksValue) Set(texts []string) error {
	var all []string
	for _, s := range settings.TrimTrailingEmpty(texts) {
		prefix, err := netip.ParsePrefix(s)
		if ip, addrErr := netip.ParseAddr(s); addrErr == nil {
			prefix, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return fmt.Errorf("%q: %w", s, &settings.Invalid{Problem: "not an IP address range", Want: "10.0.0.0/8, or an address"})
		}
		all = append(all, prefix.Masked().String())
	}
	*v.p = all
	return nil
}

func (v networksValue) String() string { return strings.Join(*v.p, ",") }
