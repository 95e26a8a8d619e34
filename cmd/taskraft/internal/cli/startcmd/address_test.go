package startcmd

import "testing"

func TestAddressReplacement(t *testing.T) {
	var (
		leased  = hostAddress{"10.0.0.1", "eth0", true}
		renewed = hostAddress{"10.0.0.9", "eth0", true}
		v6      = hostAddress{"fd00::1", "eth0", false}
		bridge  = hostAddress{"172.17.0.1", "docker0", true}
		chosen  = hostAddress{host: "10.0.0.1"}
	)
	for name, test := range map[string]struct {
		from  hostAddress
		found []hostAddress
		want  hostAddress
	}{
		"a new lease":            {leased, []hostAddress{bridge, renewed}, renewed},
		"a second address":       {leased, []hostAddress{renewed, leased}, leased},
		"the interface is down":  {leased, []hostAddress{bridge}, leased},
		"only IPv6 is left":      {leased, []hostAddress{v6}, leased},
		"IPv4 comes after IPv6":  {v6, []hostAddress{leased, v6}, leased},
		"the network comes late": {offlineAddress, []hostAddress{leased}, leased},
		"--host":                 {chosen, []hostAddress{renewed}, chosen},
	} {
		if got := test.from.replacement(test.found); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
