package datadir

import "encoding/json"

const membersName = "members.json"

// Members is what a master remembers about the other members besides its log. It has no checksum, because
// nothing in it is trusted: every connection checks who answers.
type Members struct {
	// Addresses has the Raft address at which each was last reached, by server id.
	Addresses map[string]string `json:"addresses"`
	// Unheard has the server ids of those that have not responded since this master joined.
	Unheard []string `json:"unheard,omitempty"`
}

// Members returns what SetMembers has stored. Without a readable file, it returns the addresses in the identity.
func (d *Dir) Members() Members {
	var m Members
	if b, err := readFile(d.path, membersName, maxIdentityBytes); err == nil && json.Unmarshal(b, &m) == nil {
		return m
	}
	id := d.Identity()
	m = Members{Addresses: map[string]string{}}
	for _, p := range id.Peers {
		if p.Name != id.Name {
			m.Addresses[p.ServerID()] = p.Raft
		}
	}
	return m
}

// SetMembers stores m durably.
func (d *Dir) SetMembers(m Members) error {
	b, _ := json.Marshal(m) // strings always marshal
	if err := replaceFile(d.filePath(membersName), b); err != nil {
		return diskError(d.filePath(membersName), "remember the members: %w", err)
	}
	return nil
}
