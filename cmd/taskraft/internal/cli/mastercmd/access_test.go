package mastercmd

import (
	"errors"
	"testing"

	"github.com/taskraft/taskraft/internal/security/localuser"
)

func TestMasterNeedsAKeyWhereUsersCannotBeToldApart(t *testing.T) {
	unsupported := func() (*localuser.Owner, error) { return nil, errors.ErrUnsupported }
	for name, c := range map[string]struct {
		config *masterConfig
		starts bool
	}{
		"no options":        {&masterConfig{}, false},
		"--same-user":       {&masterConfig{sameUser: true, isSameUserSet: true}, false},
		"--same-user=false": {&masterConfig{isSameUserSet: true}, true},
		"--insecure":        {&masterConfig{insecure: true}, true},
		"a cluster key":     {&masterConfig{hasClusterKey: true}, true},
	} {
		if err := c.config.setOwner(unsupported); (err == nil) != c.starts {
			t.Errorf("%s: got %v, want a start: %v", name, err, c.starts)
		}
	}
}
