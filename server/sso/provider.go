package sso

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/redact"
)

const (
	// providerTimeout limits each request to an identity provider, and also all requests of one
	// Discover call together.
	providerTimeout  = 8 * time.Second
	maxResponseBytes = 1 << 20
	// maxEndpointBytes limits the length of a provider's endpoint URL.
	maxEndpointBytes = 2 << 10
)

// newTransport returns a transport that trusts an issuer's CA. It is a variable because tests in
// virtual time cannot use sockets.
var newTransport = func(issuer *fsmpb.Issuer) http.RoundTripper {
	cfg := new(tls.Config)
	if issuer.Ca != "" {
		cfg.RootCAs = x509.NewCertPool()
		cfg.RootCAs.AppendCertsFromPEM([]byte(issuer.Ca))
	}
	return &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg, DisableKeepAlives: true}
}

func newHTTPClient(issuer *fsmpb.Issuer) *http.Client {
	return &http.Client{Transport: guardedTransport{newTransport(issuer)}, Timeout: providerTimeout}
}

// guardedTransport requires HTTPS, even after a redirect, and limits the size of responses.
type guardedTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (g guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return nil, errors.New("the provider must use https")
	}
	resp, err := g.next.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	}
	return resp, err
}

// Discover fills in an issuer's endpoints from the provider, and also its keys unless an
// administrator has set fixed keys. An issuer that has fixed keys and serves only workloads needs
// neither.
func (*Service) Discover(ctx context.Context, issuer *fsmpb.Issuer) error {
	fixed := len(issuer.Keys) > 0 && issuer.KeysFetched == 0
	if fixed && issuer.ClientId == "" {
		return nil
	}
	client := newHTTPClient(issuer)
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	found, err := discover(ctx, client, issuer.Url)
	if err != nil {
		return err
	}
	if issuer.ClientId != "" {
		if !isUsableEndpoint(found.AuthURL) || !isUsableEndpoint(found.TokenURL) || (found.UserInfoURL != "" && !isUsableEndpoint(found.UserInfoURL)) {
			return fmt.Errorf("%s has no https endpoints for signing in", issuer.Url)
		}
		issuer.AuthorizationUrl = found.AuthURL
		issuer.TokenUrl = found.TokenURL
		issuer.UserinfoUrl = found.UserInfoURL
	}
	if fixed {
		return nil
	}
	if issuer.Keys, err = getKeys(ctx, client, found.JWKSURL); err != nil {
		return fmt.Errorf("fetch the keys of %s: %s", issuer.Url, describeError(err))
	}
	issuer.KeysFetched = time.Now().UnixNano()
	return nil
}

func discover(ctx context.Context, client *http.Client, url string) (found oidc.ProviderConfig, err error) {
	// fails if the discovery document names another issuer
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, client), url)
	if err == nil {
		err = provider.Claims(&found)
	}
	if err != nil {
		return found, fmt.Errorf("discover %s: %s", url, describeError(err))
	}
	return found, nil
}

func isUsableEndpoint(endpoint string) bool {
	return strings.HasPrefix(endpoint, "https://") && len(endpoint) <= maxEndpointBytes
}

func getKeys(ctx context.Context, client *http.Client, url string) ([]string, error) {
	set, _, err := httpGet(ctx, client, url, http.Header{"Cache-Control": {"no-cache"}})
	if err != nil {
		return nil, err
	}
	return parseKeys(set)
}

// httpGet returns the body of a response, and fails unless the status is 200. Its errors omit the
// body, which may echo an access token.
func httpGet(ctx context.Context, client *http.Client, url string, header http.Header) (body []byte, contentType string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, "", err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, "", errors.New(resp.Status)
	}
	body, err = io.ReadAll(resp.Body)
	return body, resp.Header.Get("Content-Type"), err
}

// oneLine collapses text from a provider into one line of at most 300 bytes.
func oneLine(text string) string {
	return fsm.Clip(strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " "), 300)
}

// describeError shortens a provider's error, which may contain a whole web page, and adds advice
// for common errors.
func describeError(err error) string {
	text := oneLine(redact.Text(err.Error()))
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return text + ": set the issuer's --provider-ca"
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return "the response is larger than 1 MiB"
	}
	return text
}
