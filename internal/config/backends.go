package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/container"
)

// The back ends, by their names in logs and metrics.
const (
	BackendInternal = "internal"
	BackendLDAP     = "ldap"
	BackendHTTP     = "http"
	BackendOAuth    = "oauth2"
	BackendCache    = "cache"

	backendDummy = "dummy"
)

// Backends configures the sources of users and permissions.
type Backends struct {
	Chain []Link // asked in this order until a link accepts a login; not empty
	Cache Cache
	LDAP  LDAP
	HTTP  AuthHTTP
	OAuth OAuth

	links map[int]*linkLines // by position; checkBackends builds Chain from these
}

// A Link is one position in the chain of back ends. Authn checks the credentials. Authz must know the user too, and
// decides the permissions.
type Link struct{ Authn, Authz string }

// linkLines are the values of the three keys that define a Link.
type linkLines struct{ both, authn, authz string }

// Cache configures the back end that caches the answers of other back ends.
type Cache struct {
	Of       Link
	TTL      time.Duration
	Refusals bool // refusals are cached too

	lines linkLines
}

// AuthHTTP configures the back end that asks an HTTP service.
type AuthHTTP struct {
	Post                              bool   // requests are POST forms, not query strings
	User, Vhost, Resource, Topic      string // URLs
	RequestTimeout, ConnectionTimeout time.Duration
	TLS                               ClientTLS
}

// Uses reports whether the chain has the named back end, directly or behind the cache.
func (b *Backends) Uses(name string) bool { return b.Authenticates(name) || b.Authorizes(name) }

// Authenticates reports whether the chain has the named back end for credentials.
func (b *Backends) Authenticates(name string) bool {
	return slices.ContainsFunc(b.Chain, func(l Link) bool {
		return l.Authn == name || l.Authn == BackendCache && b.Cache.Of.Authn == name
	})
}

// Authorizes reports whether the chain has the named back end for permissions.
func (b *Backends) Authorizes(name string) bool {
	return slices.ContainsFunc(b.Chain, func(l Link) bool {
		return l.Authz == name || l.Authz == BackendCache && b.Cache.Of.Authz == name
	})
}

// A Numbered is a list whose keys end with the position of their value.
type Numbered map[string]string

// List returns the values in the order of their positions. Positions that are not numbers come first, sorted.
func (n Numbered) List() (values []string) {
	for _, at := range slices.SortedFunc(maps.Keys(n), func(a, b string) int {
		i, _ := strconv.Atoi(a)
		j, _ := strconv.Atoi(b)
		return cmp.Or(cmp.Compare(i, j), cmp.Compare(a, b))
	}) {
		values = append(values, n[at])
	}
	return values
}

func put[M ~map[string]V, V any](m *M, key string, value V) {
	if *m == nil {
		*m = M{}
	}
	(*m)[key] = value
}

// backendName returns the name of a back end, given its name in RabbitMQ's settings or the name of its Erlang module.
func backendName(value string) (string, error) {
	switch name := strings.TrimPrefix(value, "rabbit_auth_backend_"); name {
	case "oauth":
		return BackendOAuth, nil
	case BackendInternal, BackendLDAP, BackendHTTP, BackendOAuth, BackendCache, backendDummy:
		return name, nil
	}
	if strings.Contains(value, ",") {
		return "", fmt.Errorf("only one back end can decide the permissions, not all of %s", value)
	}
	return "", fmt.Errorf("%q is not one of internal, ldap, http, oauth2, cache", value)
}

// set stores the value of a key that ends with role: "", authn or authz.
func (l *linkLines) set(role, value string) (err error) {
	field := map[string]*string{"": &l.both, "authn": &l.authn, "authz": &l.authz}[role]
	if field == nil {
		return fmt.Errorf("%q is neither authn nor authz", role)
	}
	*field, err = backendName(value)
	return err
}

// link returns the Link that the keys below key define.
func (l *loader) link(key string, lines linkLines) Link {
	switch {
	case lines.both != "" && lines.authn+lines.authz != "":
		l.fault(l.where(key), errors.New("it is defined twice: once for both, and once with .authn or .authz"))
	case lines.both == "" && (lines.authn == "") != (lines.authz == ""):
		l.warn(key, "only one of .authn and .authz is set, so it counts for both", false)
	}
	return Link{cmp.Or(lines.authn, lines.both, lines.authz), cmp.Or(lines.authz, lines.both, lines.authn)}
}

// where returns a key with the file and line that set it, if the key is set.
func (l *loader) where(key string) string {
	if v, ok := l.set[key]; ok {
		return v.Where + ": " + key
	}
	return key
}

// backend stores a line of the chain. part is the position, possibly followed by .authn or .authz.
func backend(c *Config, part, value string) error {
	position, role, _ := strings.Cut(part, ".")
	n, err := strconv.Atoi(position)
	if err != nil {
		return fmt.Errorf("the position in the chain must be a whole number, not %q", position)
	}
	b := &c.Backends
	container.Put(&b.links, n, cmp.Or(b.links[n], new(linkLines)))
	return b.links[n].set(role, value)
}

// checkBackends makes the chain, and checks the settings of the back ends in it.
func (l *loader) checkBackends() {
	if len(l.faults) > 0 {
		return // the lines that are missing would cause further faults
	}
	b := &l.c.Backends
	b.Cache.lines.both = cmp.Or(b.Cache.lines.both, b.Cache.lines.fallback())
	b.Cache.Of = l.link("auth_cache.cached_backend", b.Cache.lines)
	if b.Cache.Of.Authn == BackendCache || b.Cache.Of.Authz == BackendCache {
		l.fault(l.where("auth_cache.cached_backend"), errors.New("the cache cannot be behind itself"))
	}
	b.Chain = nil
	for _, n := range slices.Sorted(maps.Keys(b.links)) {
		key := fmt.Sprint("auth_backends.", n)
		link := l.link(key, *b.links[n])
		// RabbitMQ starts with a back end that refuses everybody, and asks the next back end.
		if lacks := b.missingSetting(link); lacks != "" {
			l.warn(l.where(key), "it is skipped, because "+lacks, false)
		} else {
			b.Chain = append(b.Chain, link)
		}
	}
	if len(b.Chain) == 0 {
		l.fault("auth_backends", errors.New("nobody could log in: add auth_backends.N = internal"))
	}
	if b.Uses(BackendLDAP) {
		l.checkLDAP()
	}
	l.checkProviderURLs()
	if b.Uses(BackendOAuth) {
		l.checkOAuth()
	}
}

// missingSetting returns the reason why a link could not accept any login, else "".
func (b *Backends) missingSetting(link Link) string {
	alone, servers := Backends{Chain: []Link{link}, Cache: b.Cache}, b.OAuth.ResourceServers()
	switch {
	case alone.Uses(backendDummy):
		return "dummy refuses everybody"
	case alone.Uses(BackendLDAP) && len(b.LDAP.Servers) == 0:
		return "ldap needs auth_ldap.servers.1"
	case alone.Uses(BackendOAuth) && servers == nil:
		return "oauth2 needs auth_oauth2.resource_server_id"
	case alone.Uses(BackendOAuth) && !slices.ContainsFunc(servers, ResourceServer.hasKeys):
		return "oauth2 needs auth_oauth2.issuer, jwks_url or signing_keys"
	}
	return ""
}

// fallback returns the back end behind the cache if no key names one, else "".
func (l linkLines) fallback() string {
	if l == (linkLines{}) {
		return BackendInternal
	}
	return ""
}
