package oauth

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

const (
	// downloadGap is the shortest time between two downloads of a key set. Anybody can cause one, by a token with an
	// unknown kid.
	downloadGap = 10 * time.Second
	// refreshEvery is the time after which a key set is downloaded again, so that withdrawn keys stop working.
	refreshEvery = 10 * time.Minute
	// requestTimeout is the time for one request to an issuer.
	requestTimeout = 5 * time.Second

	documentMax = 1 << 20 // bytes
	missingMax  = 256     // kids
)

// An issuer is a provider of tokens, with its keys. Any goroutine may use it.
type issuer struct {
	// Immutable:
	cfg         *config.Provider
	client      *http.Client
	provider    *auth.Provider // nil if there is nothing to download
	own         keySet         // from the settings
	accepted    []string       // algorithms; nil: all
	allowHTTP   bool           // see config.OAuth
	discoveries singleflight.Group
	life        context.Context
	end         context.CancelFunc

	mu        sync.Mutex // guards the fields below
	published keySet
	name      string    // that the issuer gives itself; "": not known yet
	discovery discovery // the last one of discoverName
	last      *download // that has begun; nil: none yet
	next      *download // that logins wait for; nil: none
	refresh   *time.Timer
}

// A download is one attempt to get the key set.
type download struct {
	wanted []string // kids that logins have asked for before it began
	ended  time.Time
	err    error
	done   chan struct{} // closed when ended and err are set
}

func newIssuer(c *config.Provider, allowHTTP bool, providers *auth.Providers) (*issuer, error) {
	secure, err := c.TLS.Open()
	if err != nil {
		return nil, err
	}
	i := &issuer{cfg: c, allowHTTP: allowHTTP, own: keySet{}, accepted: c.Algorithms.List(), client: &http.Client{
		Timeout: requestTimeout,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure,
			DisableKeepAlives: true},
		CheckRedirect: stayEncrypted,
	}}
	for _, name := range i.accepted {
		if !slices.Contains(algorithms, jose.SignatureAlgorithm(name)) {
			return nil, fmt.Errorf("algorithms: %q is not one of %v", name, algorithms)
		}
	}
	for kid, value := range c.Keys {
		key, err := readKey(value)
		if err != nil {
			return nil, fmt.Errorf("signing_keys.%s: %w", kid, err)
		}
		i.own[kid] = []jose.JSONWebKey{key}
	}
	if c.Issuer+c.KeysURL != "" {
		i.provider = providers.New(strings.TrimSuffix(config.BackendOAuth+"/"+c.Name, "/"))
	}
	i.life, i.end = context.WithCancel(context.Background())
	return i, nil
}

// stayEncrypted refuses a redirection from an address with TLS to one without.
func stayEncrypted(r *http.Request, before []*http.Request) error {
	if r.URL.Scheme != "https" && before[len(before)-1].URL.Scheme == "https" || len(before) > 5 {
		return errors.New("too many redirections, or one without TLS")
	}
	return nil
}

func (i *issuer) close() {
	i.end()
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.refresh != nil {
		i.refresh.Stop()
	}
}

// verify checks a token's signature.
func (i *issuer) verify(ctx context.Context, token *jose.JSONWebSignature) error {
	header := token.Signatures[0].Header
	if i.accepted != nil && !slices.Contains(i.accepted, header.Algorithm) {
		return fmt.Errorf("the token's algorithm '%s' is not among auth_oauth2.algorithms", header.Algorithm)
	}
	kid := cmp.Or(header.KeyID, i.cfg.DefaultKey)
	if kid == "" {
		return errors.New("the token has no kid, and there is no default_key")
	}
	keys, err := i.keys(ctx, kid)
	if err != nil {
		return failure{fmt.Errorf("the key %s is unknown, and the key set is not available: %w",
			unverified(kid), err)}
	}
	if keys == nil {
		return fmt.Errorf("the key %s is unknown", unverified(kid))
	}
	for _, key := range keys {
		if cmp.Or(key.Algorithm, header.Algorithm) == header.Algorithm {
			if _, err := token.Verify(key.Key); err == nil {
				return nil
			}
		}
	}
	return fmt.Errorf("the token's signature by %s does not fit the key %s", header.Algorithm, quoted(kid))
}

// keys returns the keys with a kid. If there are none it waits for the next download, which may be downloadGap away:
// refusing at once would lock clients out after each rotation.
func (i *issuer) keys(ctx context.Context, kid string) ([]jose.JSONWebKey, error) {
	for {
		i.mu.Lock()
		keys := slices.Concat(i.own[kid], i.published[kid])
		if len(keys) > 0 || i.provider == nil || i.last.lacks(kid) {
			i.mu.Unlock()
			if len(keys) == 0 {
				return nil, nil
			}
			return keys, nil
		}
		d, running := i.last, i.last != nil && i.last.ended.IsZero()
		if !running {
			d = i.schedule()
			if len(d.wanted) < missingMax && !slices.Contains(d.wanted, kid) {
				d.wanted = append(d.wanted, kid)
			}
		}
		i.mu.Unlock()
		select {
		case <-d.done:
		case <-ctx.Done():
			return nil, auth.ErrTimeout
		}
		if d.err != nil {
			return nil, d.err
		}
		if !running { // else it may have begun before the key was published
			i.mu.Lock()
			defer i.mu.Unlock()
			return i.published[kid], nil
		}
	}
}

// lacks reports whether d has just looked for the kid in vain. d may be nil. The issuer's mutex is held.
func (d *download) lacks(kid string) bool {
	return d != nil && d.err == nil && time.Since(d.ended) < downloadGap && slices.Contains(d.wanted, kid)
}

// schedule returns the next download, and arranges for it if necessary. i.mu is held.
func (i *issuer) schedule() *download {
	if i.next == nil {
		i.next = &download{done: make(chan struct{})}
		go i.run(i.next, i.last) // ends with the download
	}
	return i.next
}

// run waits until the gap after the download before is over, and then performs d. before may be nil.
func (i *issuer) run(d, before *download) {
	if before != nil {
		<-before.done
		pulse.Sleep(i.life.Done(), max(time.Until(before.ended.Add(downloadGap)), 1))
	}
	i.mu.Lock()
	i.last, i.next = d, nil
	i.mu.Unlock()
	keys, err := auth.Ask(i.life, i.provider, i.download)

	i.mu.Lock()
	defer i.mu.Unlock()
	d.ended, d.err = time.Now(), err
	close(d.done)
	if err == nil {
		i.published = keys
	}
	if i.refresh != nil {
		i.refresh.Stop()
	}
	if i.life.Err() == nil {
		i.refresh = time.AfterFunc(refreshEvery, func() {
			i.mu.Lock()
			defer i.mu.Unlock()
			i.schedule()
		})
	}
}

func (i *issuer) download(ctx context.Context) (keySet, error) {
	from := i.cfg.KeysURL
	if from == "" {
		m, err := i.describe(ctx, metadataURL(i.cfg.Issuer))
		if err != nil {
			return nil, err
		}
		from = m.KeysURL
		if !strings.HasPrefix(from, "https://") && !i.allowHTTP {
			return nil, fmt.Errorf("the issuer's jwks_uri is %s, not an https URL: see warren.oauth_allow_http",
				quoted(from))
		}
		i.mu.Lock()
		i.name = m.Issuer
		i.mu.Unlock()
	}
	var set struct{ Keys []json.RawMessage }
	if err := i.get(ctx, from, &set); err != nil {
		return nil, err
	}
	return parseKeySet(set.Keys)
}

// metadata describes a provider. OpenID Connect Discovery 1.0, 3.
type metadata struct {
	Issuer           string   `json:"issuer"`
	KeysURL          string   `json:"jwks_uri"`
	AuthorizationURL string   `json:"authorization_endpoint"`
	TokenURL         string   `json:"token_endpoint"`
	EndSessionURL    string   `json:"end_session_endpoint"`
	AuthMethods      []string `json:"token_endpoint_auth_methods_supported"`
}

func (m *metadata) takesSecretInForm() bool {
	return slices.Contains(m.AuthMethods, "client_secret_post")
}

// metadataURL returns the address of an issuer's metadata.
func metadataURL(issuer string) string {
	return strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
}

// describe downloads the provider's description.
func (i *issuer) describe(ctx context.Context, from string) (m metadata, err error) {
	err = i.get(ctx, from, &m)
	return m, err
}

func (i *issuer) get(ctx context.Context, from string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	answer, err := i.client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answers with status %d", request.URL.Redacted(), answer.StatusCode)
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, documentMax)).Decode(into); err != nil {
		return fmt.Errorf("the answer of %s: %w", request.URL.Redacted(), err)
	}
	return nil
}
