package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/xrash/smetrics"
)

// A Warning is about a setting that was read but not used.
type Warning struct {
	Where string // file:line, or the environment variable
	Text  string
	Known bool // the key is valid in RabbitMQ, and Warren does not need it: nothing is missing

	// Misspelling is set for an unknown key in a file that is almost a known key. It is the text for a caller that
	// refuses such a file.
	Misspelling string
}

// String returns place and text, for logs.
func (w Warning) String() string { return w.Where + ": " + w.Text }

// Sources are the places that settings are read from, in increasing order of precedence: the files in the format of
// rabbitmq.conf, the files with Erlang terms, the environment, and Flags.
type Sources struct {
	Files []string     // files, or folders of which all *.conf files are read, sorted by name
	Env   []string     // "NAME=value", as from os.Environ
	Flags []Assignment // from the command line
}

// An Assignment is one setting in a source.
type Assignment struct {
	Where, Key, Value string

	file      string // file that contains it, "" if none
	written   string // original text, if variables were replaced in Value
	fault     error  // error while replacing variables
	decrypted bool   // Value was encrypted
}

// last returns the last assignment to each key, the only one that matters.
func last(all []Assignment) []Assignment {
	seen := map[string]bool{}
	var out []Assignment
	for _, a := range slices.Backward(all) {
		if !seen[a.Key] {
			seen[a.Key] = true
			out = append(out, a)
		}
	}
	slices.Reverse(out)
	return out
}

// Load reads all sources and returns the settings, with defaults for those that are not set. Files are read anew in
// each call.
//
// The error contains all faults of all sources, one per line, each with its place.
func (s Sources) Load() (*Config, []Warning, error) {
	l := newLoader()
	var terms []string
	for _, file := range s.Files {
		if isTerms(file) {
			terms = append(terms, file)
		} else {
			l.readPath(file)
		}
	}
	l.given = l.emptied(substitute(last(l.given), s.Env))
	for _, file := range terms {
		l.readTerms(file)
	}
	l.readArguments(s.Env)
	l.readEnv(s.Env)
	l.given = append(l.given, s.Flags...)
	for _, a := range last(l.given) {
		l.assign(a)
	}
	l.onlyTLS("management", "15671")
	l.onlyTLS("prometheus", "15691")
	c, err := l.finish(s)
	return c, l.warnings, err
}

// A loader holds the state of one Load.
type loader struct {
	c         *Config
	table     []Setting
	reading   []string         // files being read, each included by the previous file
	given     []Assignment     // from all sources so far
	set       map[string]Value // by full key
	encrypted []Assignment     // encrypted, to be decrypted at the end
	done      []Assignment     // effective assignments, in order
	warnings  []Warning
	faults    []error
}

func newLoader() *loader { return &loader{c: tableDefaults(), table: all(), set: map[string]Value{}} }

// finish returns the settings, or the faults.
func (l *loader) finish(s Sources) (*Config, error) {
	l.decryptDeferred()
	l.check()
	l.c.Cluster.seeds()
	l.c.deriveProtocols()
	if err := errors.Join(l.faults...); err != nil {
		return nil, err
	}
	l.c.sources, l.c.assigned, l.c.values = s, l.done, l.values()
	return l.c, nil
}

// onlyTLS selects a service's listeners as RabbitMQ does. A service with a certificate listens with TLS even if no TLS
// port is set. A service with TLS listens without TLS only if that is configured explicitly.
func (l *loader) onlyTLS(service, port string) {
	certificate, secure := service+".ssl.certfile", service+".ssl.port"
	if l.anyWithPrefix(certificate) && !l.anyWithPrefix(secure) {
		l.assign(Assignment{Where: certificate, Key: secure, Value: port})
	}
	if l.anyWithPrefix(secure) && l.set[secure].Value != "none" && !l.anyWithPrefix(service+".tcp.") {
		l.assign(Assignment{Where: secure, Key: service + ".tcp.port", Value: "none"})
	}
}

// anyWithPrefix reports whether any key with the given prefix is set.
func (l *loader) anyWithPrefix(prefix string) bool {
	for key := range l.set {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// find returns the setting for key, nil if there is none. A setting without a variable word takes precedence.
func (l *loader) find(key string) (s *Setting, part string) {
	for i := range l.table {
		p, ok := l.table[i].match(key)
		if ok && (s == nil || s.List()) {
			s, part = &l.table[i], p
		}
	}
	return s, part
}

// emptied removes the entries of lists that are set to none. As in RabbitMQ the position of none in the files does not
// matter.
func (l *loader) emptied(files []Assignment) []Assignment {
	for _, none := range files {
		if s, _ := l.find(none.Key); s != nil && none.Value == "none" {
			files = slices.DeleteFunc(slices.Clone(files), func(a Assignment) bool {
				return strings.HasPrefix(a.Key, none.Key+".")
			})
		}
	}
	return files
}

// give records a setting from the environment.
func (l *loader) give(where, key, value string) {
	l.given = append(l.given, Assignment{Where: where, Key: key, Value: value})
}

func (l *loader) assign(a Assignment) {
	s, part := l.find(a.Key)
	switch {
	case s == nil && strings.HasPrefix(a.Key, "auth_ldap.queries."): // the query's default would allow everything
		l.fault(a.Where, fmt.Errorf("unknown query %s%s", a.Key, l.suggestion(a.Key)))
	case s == nil:
		if reason, harmless := ignoreReason(a.Key); reason != "" {
			l.ignore(a.Where, a.Key, reason, harmless)
			return
		}
		suggestion := l.suggestion(a.Key)
		w := Warning{Where: a.Where, Text: "unknown setting " + a.Key + " is ignored" + suggestion}
		if suggestion != "" && a.file != "" { // Kubernetes sets variables such as WARREN_PORT
			w.Misspelling = "unknown setting " + a.Key + suggestion + " Correct or remove the line"
		}
		l.warnings = append(l.warnings, w)
	case a.fault != nil:
		l.fault(a.Where, fmt.Errorf("%s: %w", a.Key, a.fault))
	case !l.deferEncrypted(a):
		l.put(s, part, a)
	}
}

// put stores a value that is not encrypted, or has been decrypted.
func (l *loader) put(s *Setting, part string, a Assignment) {
	where, key := a.Where, a.Key
	if s.Clear != nil && !l.any(s.Key) {
		s.Clear(l.c)
	}
	err := s.Set(l.c, part, a.Value)
	var none noEffect
	if fits, ok := errors.AsType[clamped](err); ok {
		l.warn(where, key+": "+fits.Error(), false)
		err = nil
	}
	switch {
	case errors.As(err, &none):
		l.warn(where, key+" "+none.Error(), true)
	case errors.As(err, new(ignoredValue)):
		l.warn(where, key+" is ignored: "+err.Error(), false)
	case err != nil:
		l.fault(where, fmt.Errorf("%s: %w", key, err))
	default:
		l.set[key] = Value{Key: key, Value: a.Value, Where: where, setting: s, written: a.written,
			decrypted: a.decrypted}
		l.done = append(l.done, a)
		if !s.List() { // "listeners.tcp = none" removes every "listeners.tcp.$name"
			for k, v := range l.set {
				if stem, _, list := strings.Cut(v.setting.Key, ".$"); list && stem == key {
					delete(l.set, k)
				}
			}
		}
	}
}

// any reports whether an entry of a list is set.
func (l *loader) any(list string) bool {
	for _, v := range l.set {
		if v.setting.Key == list {
			return true
		}
	}
	return false
}

// check looks for settings that contradict each other.
func (l *loader) check() {
	c := l.c
	for _, p := range PortSets() {
		if list := p.ports(c).TLSListeners; len(list) > 0 && (c.TLS.CertFile == "" || c.TLS.KeyFile == "") {
			l.fault(p.Prefix+"listeners.ssl."+list[0].Name,
				errors.New("needs ssl_options.certfile and ssl_options.keyfile"))
		}
		l.checkProxy(p.Prefix, p.ports(c).ProxyProtocol)
	}
	l.checkTLS("ssl_options", c.TLS)
	if old := &c.Management.old; old.port != "" || old.ip != "" {
		ip, port := &c.Management.IP, &c.Management.Port
		if old.secure {
			c.Management.Port = ""
			ip, port = &c.Management.TLSIP, &c.Management.TLSPort
		}
		*ip, *port = old.ip, cmp.Or(old.port, *port, "15672")
	}
	l.checkHTTP("management.ssl", &c.Management)
	l.checkHTTP("prometheus.ssl", &c.Prometheus)
	for _, p := range WebProtocols() {
		l.checkHTTP(p.Prefix+".ssl", &p.field(c).HTTP)
		l.checkProxy(p.Prefix+".", p.field(c).ProxyProtocol)
	}
	l.checkBackends()
	l.checkSignOn()
	usable := func(mechanism string) bool { return mechanism != "ANONYMOUS" || c.Anonymous.User != "" }
	if !slices.ContainsFunc(c.Mechanisms, usable) && len(l.faults) == 0 {
		l.fault("auth_mechanisms", errors.New("nobody could log in: add auth_mechanisms.N = PLAIN"))
	}
	if c.Credentials.Validator == ValidateRegexp && c.Credentials.Regexp == "" {
		l.fault("credential_validator.validation_backend", errors.New("needs credential_validator.regexp"))
	}
	if t := c.TLS; c.Cluster.TLS == ClusterFileTLS && (t.CertFile == "" || t.KeyFile == "" || t.CAFile == "") {
		l.fault("warren.cluster_tls", errors.New("certificates needs ssl_options.certfile, keyfile and cacertfile"))
	}
	if c.Backup.Location == "" && c.Backup != (Backup{}) {
		l.fault("warren.backup.location", errors.New("the other settings warren.backup.* need it"))
	}
	if c.Cluster.Secret == "" && (len(c.Cluster.nodes) > 0 || c.Cluster.dns != "" || c.Cluster.ByKubernetes()) {
		l.warn("cluster_formation", "has no effect without warren.cluster_secret: the node is alone", false)
	}
}

// checkHTTP completes the TLS files of a service from ssl_options, and checks the result.
func (l *loader) checkHTTP(prefix string, h *HTTP) {
	t, common := &h.TLS, l.c.TLS
	if t.CertFile == "" && t.KeyFile == "" {
		t.CertFile, t.KeyFile, t.Password = common.CertFile, common.KeyFile, common.Password
	}
	t.CAFile = cmp.Or(t.CAFile, common.CAFile)
	if h.TLSPort != "" && (t.CertFile == "" || t.KeyFile == "") {
		l.fault(prefix+".port", fmt.Errorf("needs %s.certfile and %s.keyfile, or those of ssl_options", prefix, prefix))
	}
	l.checkTLS(prefix, *t)
}

func (l *loader) checkProxy(prefix string, required bool) {
	if required && len(l.c.ProxyTrusted) > 0 {
		l.fault(prefix+"proxy_protocol", errors.New("true takes the header from everybody, "+
			"which is not what warren.proxy_protocol.trusted is for: set one of them"))
	}
}

func (l *loader) checkTLS(prefix string, t TLS) {
	if t.VerifyPeer && t.CAFile == "" {
		l.fault(prefix+".verify", fmt.Errorf("verify_peer needs %s.cacertfile", prefix))
	}
	if t.RequirePeerCert && !t.VerifyPeer {
		l.warn(prefix+".fail_if_no_peer_cert", "has no effect without "+prefix+".verify = verify_peer", false)
	}
	if len(t.unknown) > 0 && len(t.Ciphers) == 0 {
		l.fault(prefix+".ciphers", fmt.Errorf("none of them is available here: %s", strings.Join(t.unknown, ", ")))
	}
}

func (l *loader) warn(where, text string, known bool) {
	l.warnings = append(l.warnings, Warning{Where: where, Text: text, Known: known})
}

// ignore reports a key of the list accepted or warned.
func (l *loader) ignore(where, key, why string, harmless bool) {
	l.warn(where, key+" "+noEffect{why}.Error(), harmless)
}

func (l *loader) fault(where string, err error) {
	l.faults = append(l.faults, fmt.Errorf("%s: %w", where, err))
}

// suggestion suggests a known key that is similar to the unknown key, or returns "".
func (l *loader) suggestion(key string) string {
	best, least := "", 1+len(key)/8
	for i := range l.table {
		for _, known := range l.table[i].spellings(key) {
			if d := smetrics.WagnerFischer(key, known, 1, 1, 1); d <= least && (best == "" || d < least) {
				best, least = known, d
			}
		}
	}
	if best == "" {
		best = l.completion(key)
	}
	if best == "" {
		return ""
	}
	return "; did you mean " + best + "?"
}

// completion returns the first known key that has one more word than key, such as management.tcp.port for
// management.port, or "". The first word must agree.
func (l *loader) completion(key string) string {
	given := strings.Split(key, ".")
	for i := range l.table {
		known := strings.Split(l.table[i].Key, ".")
		for at := 1; at < len(known) && !l.table[i].List(); at++ {
			if slices.Equal(slices.Concat(known[:at], known[at+1:]), given) {
				return l.table[i].Key
			}
		}
	}
	return ""
}

// spellings returns the keys of a setting to compare with a misspelt key. The variable word is taken from key, or is
// each of the allowed words.
func (s *Setting) spellings(key string) []string {
	if !s.List() {
		return []string{s.Key}
	}
	words := s.Words
	if words == nil {
		at := strings.Count(s.Key[:strings.Index(s.Key, "$")], ".")
		given := strings.Split(key, ".")
		if len(given) != strings.Count(s.Key, ".")+1 {
			return nil
		}
		words = given[at : at+1]
	}
	var out []string
	for _, w := range words {
		out = append(out, s.with(w))
	}
	return out
}

// values returns all settings that have a value, in the table's order.
func (l *loader) values() []Value {
	var out []Value
	for i := range l.table {
		s := &l.table[i]
		var given []Value
		for _, v := range l.set {
			if v.setting == s {
				given = append(given, v)
			}
		}
		if s.Default != "" && !l.cleared(s) {
			for _, d := range s.defaults() {
				if key := s.with(d.part); l.set[key].Key == "" {
					given = append(given, Value{Key: key, Value: d.value, setting: s})
				}
			}
		}
		slices.SortFunc(given, func(a, b Value) int { return strings.Compare(a.Key, b.Key) })
		out = append(out, given...)
	}
	return out
}

// cleared reports whether a list's default no longer applies: because of an entry, or the word none.
func (l *loader) cleared(s *Setting) bool {
	stem, _, list := strings.Cut(s.Key, ".$")
	_, none := l.set[stem]
	return list && none || s.Clear != nil && l.any(s.Key)
}
