package auth

// SigningSecret returns a secret for one purpose, which all masters share and no token's owner knows. It
// returns nil if the masters have no cluster key.
func (a *Authenticator) SigningSecret(purpose string) ([]byte, error) {
	if a.cfg.Negotiator == nil {
		return nil, nil
	}
	return a.cfg.Negotiator.SigningSecret(purpose)
}
