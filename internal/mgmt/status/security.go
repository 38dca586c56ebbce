package status

import (
	"cmp"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A finding is something that is open to attack. A warning should be dealt with; a notice is often intended.
type finding struct {
	node, severity, check string // node is "" for definitions, which all nodes share
	text, advice          string
}

const (
	warning = "warning"
	notice  = "notice"
)

// An inspection collects the findings of one node.
type inspection struct {
	node     string
	cfg      *config.Config
	soon     time.Duration // a certificate that ends within this time is a finding
	findings []finding
}

func (in *inspection) add(severity, check, advice, format string, a ...any) {
	in.findings = append(in.findings, finding{in.node, severity, check, fmt.Sprintf(format, a...), advice})
}

// checkSecurity lists the findings of all nodes, warnings first. The parameter days says when a certificate ends soon.
func (api *API) checkSecurity(r *rest.Request) error {
	days, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("days"), "30"), 10, 16)
	if err != nil {
		return rest.BadRequest("days must be a whole number from 0 to 65535")
	}
	in := inspection{cfg: api.Settings(), soon: time.Duration(days) * 24 * time.Hour}
	if !r.Forwarded() && in.cfg.Backends.Authenticates(config.BackendInternal) { // else these passwords open nothing
		in.users(api.Users)
	}
	in.node = r.Node()
	in.anonymous(api.Users)
	in.listeners(api.Host.Listeners())
	in.ciphers()
	in.nodes(r.OtherNodes())
	in.backends()
	in.web()
	if !rest.NewAuditLog(r.Log()).Enabled(r.Context()) {
		in.add(notice, "audit", "set log.audit.level = info", "the log's level turns the audit log off")
	}
	answers := r.AskPeers(r.AsPeerRequest().Unfiltered(""))
	for _, n := range r.OtherNodes() {
		at := slices.IndexFunc(answers, func(a rest.PeerResponse) bool { return a.Node == n.Name && a.Status == 200 })
		if at < 0 {
			in.findings = append(in.findings, finding{n.Name, warning, "unchecked",
				"the node is down, or of an older version", "check again when it runs"})
			continue
		}
		for _, o := range answers[at].Objects() {
			text := func(name string) string { s, _ := o[name].(string); return s }
			in.findings = append(in.findings,
				finding{n.Name, text("severity"), text("check"), text("finding"), text("advice")})
		}
	}
	slices.SortStableFunc(in.findings, func(a, b finding) int { return cmp.Compare(b.severity, a.severity) })
	return rest.WriteList(r, view.Source[finding]{Items: in.findings, Put: func(e *view.Encoder, f finding) {
		e.String("severity", f.severity)
		e.String("check", f.check)
		e.String("node", f.node)
		e.String("finding", f.text)
		e.String("advice", f.advice)
	}})
}

func (in *inspection) users(users *auth.Store) {
	for _, u := range users.Users() {
		guessable := u.HasPassword(u.Name) || u.HasPassword("guest")
		switch {
		case guessable && slices.Contains(users.LoopbackUsers(), u.Name):
			in.add(notice, "password", "delete the user: a proxy on this machine lets everybody in as it",
				"user '%s' has a well-known password, for logins from this machine", u.Name)
		case guessable:
			in.add(warning, "password", "change the password, or delete the user",
				"user '%s' has a well-known password, and may log in from anywhere", u.Name)
		case u.Hashing == auth.MD5 && u.PasswordHash != "":
			in.add(warning, "password", "set the password again", "the password of user '%s' is hashed with MD5",
				u.Name)
		}
	}
}

// anonymous finds the protocols that admit clients without credentials. It tries each such login at the back ends.
func (in *inspection) anonymous(users *auth.Store) {
	const advice = "set anonymous_login_user = none, and remove the protocol's default_user"
	for _, p := range config.Protocols() {
		login := p.Anonymous(in.cfg)
		if login.User == "" || !in.cfg.Listens(p) {
			continue
		}
		session, steps := users.Authenticate(auth.Credentials{Name: login.User, Password: login.Password})
		if session != nil {
			login.User = session.UserName
		} else if !slices.ContainsFunc(steps, func(s auth.Step) bool { return s.Outcome == auth.Failed }) {
			continue
		}
		severity, from := warning, "anywhere"
		if slices.Contains(users.LoopbackUsers(), login.User) {
			severity, from = notice, "this machine"
		}
		in.add(severity, "anonymous", advice, "%s admits clients without credentials from %s, as user '%s'",
			p.Title, from, login.User)
	}
}

func (in *inspection) listeners(all []Listener) {
	for _, l := range all {
		tcp, ok := l.Addr.(*net.TCPAddr)
		name := fmt.Sprintf("the %s listener at %s", l.Protocol, l.Addr)
		in.certificates(name, l.Certificates)
		switch {
		case !ok || tcp.IP.IsLoopback():
		case strings.Contains(l.Protocol, "prometheus"):
			in.add(notice, "listener", "bind it to an internal address",
				"%s shows the names of queues and vhosts to everybody", name)
		case l.Certificates == nil:
			in.add(warning, "listener", "use TLS and close this port, or bind it to a loopback address",
				"%s takes passwords without TLS", name)
		}
	}
	proxy := func(prefix string, always bool) {
		if always {
			in.add(notice, "listener", "use warren.proxy_protocol.trusted instead",
				"%sproxy_protocol lets everybody who reaches the port claim any address, loopback included", prefix)
		}
	}
	for _, p := range config.PortSets() {
		proxy(p.Prefix, in.cfg.PortsOf(p.Name).ProxyProtocol)
	}
	for _, p := range config.WebProtocols() {
		proxy(p.Prefix+".", in.cfg.WebSocketOf(p.Prefix).ProxyProtocol)
	}
}

// certificates inspects a chain. owner names the listener or link that presents the chain.
func (in *inspection) certificates(owner string, chain []*x509.Certificate) {
	const renew = "replace the files; the node reloads them by itself"
	for _, c := range chain {
		name := fmt.Sprintf("the certificate '%s' of %s", c.Subject, owner)
		day := c.NotAfter.UTC().Format(time.DateOnly)
		if left := time.Until(c.NotAfter); left <= 0 {
			in.add(warning, "certificate", renew, "%s expired on %s", name, day)
		} else if left < in.soon {
			in.add(warning, "certificate", renew, "%s expires on %s", name, day)
		}
		if key, ok := c.PublicKey.(*rsa.PublicKey); ok && key.N.BitLen() < 2048 {
			in.add(warning, "certificate", renew, "%s has a key of only %d bits", name, key.N.BitLen())
		}
	}
}

func (in *inspection) ciphers() {
	for _, o := range in.cfg.TLSOptions() {
		for _, id := range o.Ciphers {
			name := tls.CipherSuiteName(id)
			weak := strings.Contains(name, "_CBC_") || strings.HasPrefix(name, "TLS_RSA_")
			if weak && o.MinVersion < tls.VersionTLS13 {
				in.add(warning, "cipher", "keep only suites with GCM or CHACHA20", "%s.ciphers has the weak %s",
					o.Prefix, name)
			}
		}
	}
}

func (in *inspection) nodes(others []rest.ClusterNode) {
	c := in.cfg.Cluster
	if c.Secret == "" {
		return
	}
	if c.TLS == config.ClusterPlain {
		in.add(warning, "cluster", "remove warren.cluster_tls = none", "the traffic to other nodes is not encrypted")
		return
	}
	if c.TLS == config.ClusterFileTLS {
		if own, err := in.cfg.TLS.Open(); err != nil {
			in.add(warning, "certificate", "mend the files of ssl_options",
				"the next start has no certificate for the links to other nodes: %v", err)
		} else {
			in.certificates("the links to other nodes", []*x509.Certificate{own.Certificates[0].Leaf})
		}
	}
	for _, n := range others {
		if n.Plain {
			in.add(warning, "cluster", "upgrade that node, or remove its warren.cluster_tls = none",
				"the traffic to node %s is not encrypted", n.Name)
		}
	}
	if c.OtherSecret != "" {
		in.add(notice, "cluster", "remove it when all nodes have the new secret", "warren.cluster_other_secret is set")
	}
}

// isLoopback reports whether a host is this machine, so that traffic to the host needs no TLS.
func isLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && a.IsLoopback()
}

// isExposed reports whether requests to a URL cross a network without TLS.
func isExposed(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Scheme == "http" && !isLoopback(u.Hostname())
}

func (in *inspection) backends() {
	b := &in.cfg.Backends
	unverified := func(check, prefix string, t config.ClientTLS) {
		if t.SkipVerify {
			in.add(warning, check, "set "+prefix+".cacertfile, and verify_peer", "%s accepts any certificate", prefix)
		} else if t.ServerName == config.AnyName {
			in.add(warning, check, "set "+prefix+".sni to the name in the server's certificate",
				"%s accepts a certificate for any name", prefix)
		}
	}
	if l := &b.LDAP; b.Uses(config.BackendLDAP) {
		if l.UseTLS || l.StartTLS {
			unverified("ldap", "auth_ldap.ssl_options", l.TLS)
		} else if slices.ContainsFunc(l.Servers.List(), func(host string) bool { return !isLoopback(host) }) {
			in.add(warning, "ldap", "set auth_ldap.use_ssl or use_starttls",
				"passwords go to the directory without TLS")
		}
		if b.Authorizes(config.BackendLDAP) && l.Vhost.AlwaysTrue() && l.Resource.AlwaysTrue() {
			in.add(warning, "ldap", "set auth_ldap.queries.vhost_access and resource_access",
				"everybody in the directory may do everything in every vhost")
		}
	}
	if h := &b.HTTP; b.Uses(config.BackendHTTP) {
		unverified("http", "auth_http.ssl_options", h.TLS)
		if slices.ContainsFunc([]string{h.User, h.Vhost, h.Resource, h.Topic}, isExposed) {
			in.add(warning, "http", "use https in auth_http.user_path and the other three",
				"passwords and permissions pass to and from the HTTP service without TLS")
		}
		if !h.Post {
			in.add(warning, "http", "set auth_http.http_method = post", "passwords are in the URLs of the HTTP service")
		}
	}
	if !b.Uses(config.BackendOAuth) {
		return
	}
	for _, s := range b.OAuth.ResourceServers() {
		unverified("oauth2", "auth_oauth2.https", s.Provider.TLS)
		if !s.VerifyAudience {
			in.add(warning, "oauth2", "remove auth_oauth2.verify_aud = false",
				"resource server '%s' accepts tokens that are meant for other services", s.ID)
		}
	}
	if b.OAuth.AllowHTTP {
		in.add(warning, "oauth2", "use https for the providers, and remove warren.oauth_allow_http",
			"keys may be downloaded without TLS: whoever can change that traffic can log in as anybody")
	}
	if !b.OAuth.RequireExpiry {
		in.add(notice, "oauth2", "set warren.oauth_require_exp = true", "tokens without exp are valid for ever")
	}
}

func (in *inspection) web() {
	if slices.Contains(in.cfg.API.Origins, "*") {
		in.add(warning, "web", "name the origins in management.cors.allow_origins",
			"pages of every origin may use the management API with a browser's login")
	}
	for _, c := range in.cfg.SignOnClients() {
		if isExposed(c.ProviderURL) || isExposed(c.MetadataURL) {
			in.add(warning, "web", "use https in management.oauth_provider_url", "single sign-on does without TLS")
		}
	}
}
