package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
)

// Security is a master's local record of whether its cluster is locked, which means that it accepts
// only TLS. The record keeps the master from using plaintext if the flag for the cluster key is
// omitted, or before the master has read its log.
type Security struct {
	Locked  bool   `json:"locked"`
	Changes uint64 `json:"changes"` // how often Locked has changed (fsm.Lock.Changes)
}

// securityDocument is security.json. Older versions neither write nor read the checksum.
type securityDocument struct {
	Security
	Checksum string `json:"checksum"`
}

func (s Security) checksum() string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fmt.Appendln(nil, s.Locked, s.Changes)))
}

func decodeSecurity(b []byte) (Security, error) {
	var doc securityDocument
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&doc); err != nil {
		return Security{}, err
	}
	if doc.Checksum != "" && doc.Checksum != doc.checksum() {
		return Security{}, errors.New("wrong checksum")
	}
	return doc.Security, nil
}

// maxSecurityBytes limits how much of security.json is read.
const maxSecurityBytes = 4 << 10

// Security returns the value that SetSecurity last wrote. known is false if it was never called.
func (d *Dir) Security() (s Security, known bool, err error) {
	d.securityMu.Lock()
	defer d.securityMu.Unlock()
	if s, known, err = d.readSecurity(); known {
		d.security = new(s)
	}
	return s, known, err
}

func (d *Dir) readSecurity() (s Security, known bool, err error) {
	b, err := readFile(d.path, securityName, maxSecurityBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return Security{}, false, nil
	}
	if err == nil {
		s, err = decodeSecurity(b)
	}
	if err != nil {
		return Security{}, false, diskError(d.filePath(securityName), "read whether the cluster is locked: %w: write {\"locked\":true} into the file if it is", err)
	}
	return s, true, nil
}

// SetSecurity writes s durably.
func (d *Dir) SetSecurity(s Security) error {
	d.securityMu.Lock()
	defer d.securityMu.Unlock()
	return d.writeSecurity(s)
}

// checkSecurity compares security.json and its mirror with the value in memory.
func (d *Dir) checkSecurity() error {
	d.securityMu.Lock()
	defer d.securityMu.Unlock()
	if d.security == nil {
		return nil
	}
	if s, known, _ := d.readSecurity(); !known || s != *d.security {
		return diskError(d.filePath(securityName), "the file is missing or has changed")
	}
	return d.checkMirror(securityName)
}

// rewriteSecurity writes the file again, from memory.
func (d *Dir) rewriteSecurity() error {
	d.securityMu.Lock()
	defer d.securityMu.Unlock()
	if d.security == nil {
		return nil
	}
	return d.writeSecurity(*d.security)
}

func (d *Dir) writeSecurity(s Security) error {
	b, err := json.Marshal(securityDocument{s, s.checksum()})
	if err == nil {
		err = replaceMirrored(d.filePath(securityName), fmt.Appendln(b))
	}
	if err != nil {
		return diskError(d.filePath(securityName), "write whether the cluster is locked: %w%s", err, errnoAdvice(err))
	}
	d.security = &s
	return nil
}
