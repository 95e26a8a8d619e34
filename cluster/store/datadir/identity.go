package datadir

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
)

// identityFormat is the format version of identity.json. Increment it when the file's meaning
// changes.
const identityFormat = 1

// maxIdentityBytes limits how much of the file is read. A list of a few masters is far smaller.
const maxIdentityBytes = 64 << 10

// Peer is one of the masters that a cluster was formed with.
type Peer struct {
	Name        string `json:"name"`
	Incarnation string `json:"incarnation"`
	Raft        string `json:"raft"` // host:port
}

// ServerID returns the master's ID in Raft's configuration.
func (p Peer) ServerID() string { return p.Name + "/" + p.Incarnation }

// State is the identity of a data directory: the master and cluster that it belongs to. The
// incarnation is chosen at random on the first start in an empty directory. A wiped master
// therefore returns as a different member, which must never vote in its predecessor's place.
type State struct {
	Name        string `json:"name"`
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id"` // "" until a cluster is adopted
	Peers       []Peer `json:"peers,omitempty"`
	// Joined is set if a running cluster added this master. Peers then lists the members at that
	// time. Such a master never bootstraps, and gets all its data from the others.
	Joined bool `json:"joined,omitempty"`
}

// Formed reports whether the master belongs to a cluster.
func (s State) Formed() bool { return s.ClusterID != "" }

// ServerID returns this master's ID in Raft's configuration.
func (s State) ServerID() string { return s.Name + "/" + s.Incarnation }

// Owner returns the string that raft.db stores to show which cluster and master it belongs to. It
// returns "" if the master does not belong to a cluster yet.
func (s State) Owner() string {
	if !s.Formed() {
		return ""
	}
	return s.ClusterID + "/" + s.ServerID()
}

func (s State) describe() string {
	if !s.Formed() {
		return s.ServerID() + ", no cluster yet"
	}
	return s.ServerID() + " of cluster " + s.ClusterID
}

func (s State) validate() error {
	switch {
	case s.Name == "":
		return errors.New("name is missing")
	case s.Incarnation == "":
		return errors.New("incarnation is missing")
	case !s.Formed() && (len(s.Peers) > 0 || s.Joined):
		return errors.New("peers without a cluster_id")
	case s.Formed() && !slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.ServerID() == s.ServerID() }):
		return fmt.Errorf("peers do not contain %s", s.ServerID())
	}
	return nil
}

// NewID returns a random ID of 16 hexadecimal digits, for clusters and incarnations.
func NewID() string {
	var b [8]byte
	rand.Read(b[:]) //nolint:errcheck // never fails: it ends the program instead
	return hex.EncodeToString(b[:])
}

// Identity returns a copy of the directory's identity.
func (d *Dir) Identity() State {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.id
	s.Peers = slices.Clone(s.Peers)
	return s
}

// Adopt durably records the cluster that the directory belongs to, and the masters that form it.
// peers must contain this master. The choice is permanent: adopting the same cluster and peers
// again does nothing, and anything else fails.
func (d *Dir) Adopt(clusterID string, peers []Peer) error {
	return d.adopt(State{ClusterID: clusterID, Peers: slices.Clone(peers)})
}

// Join durably records that a running cluster has added this master, and that cluster's members. As
// with Adopt, the choice is permanent.
func (d *Dir) Join(clusterID string, members []Peer) error {
	return d.adopt(State{ClusterID: clusterID, Peers: slices.Clone(members), Joined: true})
}

func (d *Dir) adopt(next State) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	clusterID := next.ClusterID
	next.Name, next.Incarnation = d.id.Name, d.id.Incarnation
	if d.id.Formed() {
		if d.id.ClusterID == clusterID && d.id.Joined == next.Joined && slices.Equal(d.id.Peers, next.Peers) {
			return nil
		}
		return identityError(d.path, "cluster ids differ: the data belongs to cluster %s, the masters want %s: empty the directory or point it at its own cluster",
			d.id.ClusterID, clusterID)
	}
	if clusterID == "" {
		return identityError(d.path, "adopt a cluster: it has no id")
	}
	if err := next.validate(); err != nil {
		return identityError(d.path, "adopt cluster %s: %w: remove this member and re-add it", clusterID, err)
	}
	if err := writeIdentity(d.filePath(identityName), next); err != nil {
		return err
	}
	d.id = next
	return nil
}

// identityDocument is the content of identity.json: the identity, its format version, and a CRC32C
// over both.
type identityDocument struct {
	Format int `json:"format"`
	State
	Checksum string `json:"checksum"`
}

// encode returns the document with its checksum filled in.
func (doc identityDocument) encode() ([]byte, error) {
	doc.Checksum = ""
	b, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		return nil, err
	}
	doc.Checksum = fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	b, err = json.MarshalIndent(doc, "", "  ")
	return append(b, '\n'), err
}

func writeIdentity(path string, s State) error {
	b, err := identityDocument{Format: identityFormat, State: s}.encode()
	if err == nil {
		err = replaceMirrored(path, b)
	}
	if err != nil {
		return diskError(path, "write identity: %w%s", err, errnoAdvice(err))
	}
	return nil
}

// readIdentity reads an identity file. It returns fs.ErrNotExist if there is no file, and an *Error
// for any content that this version would not have written.
func readIdentity(path string) (State, error) {
	b, err := readFile(filepath.Dir(path), filepath.Base(path), maxIdentityBytes+1)
	if errors.Is(err, fs.ErrNotExist) {
		return State{}, err
	}
	if err != nil {
		return State{}, diskError(path, "read identity: %w%s", err, errnoAdvice(err))
	}
	return decodeIdentity(path, b)
}

// ReadClusterID returns the cluster ID in a data directory, or "" if it cannot be read. It takes no
// lock.
func ReadClusterID(path string) string {
	s, _ := readIdentity(filepath.Join(path, identityName))
	return s.ClusterID
}

func decodeIdentity(path string, b []byte) (State, error) {
	const advice = "put the file back from a backup, or remove this member and re-add it with --rejoin"
	var version struct{ Format int }
	if err := json.Unmarshal(b, &version); err != nil || len(b) > maxIdentityBytes {
		return State{}, diskError(path, "the identity is damaged: %d bytes that are not its JSON: %s", len(b), advice)
	}
	if version.Format > identityFormat && !onlyFormatDiffers(b) {
		return State{}, identityError(path, "identity format %d > supported %d: upgrade this node", version.Format, identityFormat)
	}
	var doc identityDocument
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&doc); err != nil {
		return State{}, diskError(path, "the identity is damaged: %w: %s", err, advice)
	}
	want, err := doc.encode()
	if err != nil {
		return State{}, diskError(path, "the identity is damaged: %w: %s", err, advice)
	}
	if !bytes.Equal(b, want) {
		return State{}, diskError(path, "the identity is damaged or was edited (checksum %q): %s", doc.Checksum, advice)
	}
	if err := doc.validate(); err != nil {
		return State{}, diskError(path, "the identity is damaged: %w: %s", err, advice)
	}
	return doc.State, nil
}

// onlyFormatDiffers reports whether the checksum is valid for the current format version. That
// distinguishes a flipped bit in the version from a newer format.
func onlyFormatDiffers(b []byte) bool {
	var doc identityDocument
	if json.Unmarshal(b, &doc) != nil {
		return false
	}
	doc.Format = identityFormat
	want, err := doc.encode()
	return err == nil && bytes.Contains(want, fmt.Appendf(nil, `"checksum": %q`, doc.Checksum))
}

// CheckIdentity reads back and verifies identity.json, security.json and their mirrors.
func (d *Dir) CheckIdentity() error {
	if _, err := readIdentity(d.filePath(identityName)); err != nil {
		return diskError(d.filePath(identityName), "the file is missing or damaged")
	}
	return cmp.Or(d.checkMirror(identityName), d.checkSecurity())
}

// RewriteIdentity rewrites identity.json, security.json and their mirrors from memory.
func (d *Dir) RewriteIdentity() error {
	return cmp.Or(writeIdentity(d.filePath(identityName), d.Identity()), d.rewriteSecurity())
}
