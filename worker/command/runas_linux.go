package command

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// account is the user that commands run as. A nil *account means the worker's own user.
type account struct {
	credential syscall.Credential
	env        []string
	name, home string
}

// lookupAccount resolves USER or USER:GROUP, each of which is a name or a number. It returns nil
// for "".
func lookupAccount(text string) (*account, error) {
	if text == "" {
		return nil, nil
	}
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("programs run as %.64q only if the worker is started as root", text)
	}
	name, group, hasGroup := strings.Cut(text, ":")
	u, err := user.Lookup(name)
	if _, notNumber := strconv.Atoi(name); err != nil && notNumber == nil {
		u, err = user.LookupId(name)
	}
	if err != nil {
		return nil, fmt.Errorf("run programs as %.64q: %w", text, err)
	}
	groups, err := u.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("run programs as %.64q: look up the user's groups: %w", text, err)
	}
	if hasGroup {
		if u.Gid, err = lookupGroupID(group); err != nil {
			return nil, fmt.Errorf("run programs as %.64q: %w", text, err)
		}
	}
	a := &account{name: u.Username, home: u.HomeDir, env: []string{"HOME=" + u.HomeDir, "USER=" + u.Username, "LOGNAME=" + u.Username, "SHELL=/bin/sh"}}
	ids := make([]uint32, 0, len(groups)+2)
	for _, id := range append([]string{u.Uid, u.Gid}, groups...) {
		n, err := strconv.ParseUint(id, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("run programs as %.64q: %w", text, err)
		}
		ids = append(ids, uint32(n))
	}
	if ids[0] == 0 {
		return nil, errors.New("run programs as root: choose a user with fewer privileges than the worker")
	}
	a.credential = syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[1:]}
	return a, nil
}

func lookupGroupID(name string) (string, error) {
	g, err := user.LookupGroup(name)
	if _, notNumber := strconv.Atoi(name); err != nil && notNumber == nil {
		g, err = user.LookupGroupId(name)
	}
	if err != nil {
		return "", err
	}
	return g.Gid, nil
}

// environ returns the environment variables that describe the user. a may be nil.
func (a *account) environ() []string {
	if a == nil {
		return nil
	}
	return slices.Clone(a.env)
}

// ids returns the user id, the group id and the supplementary group ids, in the format of
// stub.Plan. a may be nil.
func (a *account) ids() []uint64 {
	if a == nil {
		return nil
	}
	ids := []uint64{uint64(a.credential.Uid)}
	for _, id := range a.credential.Groups { // the first is the primary group
		ids = append(ids, uint64(id))
	}
	return ids
}

// chown makes the user the owner of a file or directory, without following links. It does nothing
// if a is nil.
func (a *account) chown(dir string) error {
	if a == nil {
		return nil
	}
	return os.Lchown(dir, int(a.credential.Uid), int(a.credential.Gid))
}
