package client

// Validate checks t for the errors that can be detected without a master: text that is not UTF-8,
// and options that conflict. Submit calls it automatically.
func (t *Task) Validate() error {
	if bad := t.check(""); bad != nil {
		return invalidArgument("submit", bad...)
	}
	return nil
}
