package datadir

import "encoding/json"

const membersName = "members.json"

// Members is the information about the other members that a master stores outside its log. It needs
// no checksum, because it is not trusted: every connection verifies the peer's identity.
type Members struct {
	// Addresses maps each member's server ID to the Raft address at which it was last reached.
	Addresses map[string]string `json:"addresses"`
	// Unheard lists the server IDs of the members that have not responded since this master joined.
	Unheard []string `json:"unheard,omitempty"`
}

// Members returns the value that SetMembers stored. If the file is unreadable, it returns the
// addresses in the identity.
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
		return diskError(d.filePath(membersName), "store member addresses: %w", err)
	}
	return nil
}
