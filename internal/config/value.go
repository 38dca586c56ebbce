package config

import "net/url"

// A Value is the current value of a setting.
type Value struct {
	Key   string
	Value string // original text, with variables not replaced; "********" if it is secret or was encrypted
	Where string // file:line, an environment variable or a flag; "": the default

	setting   *Setting
	written   string // original text, if variables were replaced in Value
	decrypted bool   // Value was encrypted
}

// Live reports whether a change of the setting takes effect at a reload.
func (v Value) Live() bool { return v.setting.Live }

// Values returns all settings that have a value, including defaults, in the order of the documentation.
func (c *Config) Values() []Value {
	out := make([]Value, len(c.values))
	for i, v := range c.values {
		out[i] = v.masked()
	}
	return out
}

func (v Value) masked() Value {
	switch {
	case (v.setting.Secret || v.decrypted) && v.Value != "":
		v.Value = "********"
	case v.written != "": // variables may contain secrets
		v.Value = v.written
	default:
		v.Value = maskedURL(v.Value)
	}
	return v
}

// maskedURL hides the parts of a URL that may contain a service's key: the login and the query.
func maskedURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User == nil && u.RawQuery == "" {
		return text
	}
	if _, hasPassword := u.User.Password(); u.User != nil && !hasPassword {
		u.User = url.User("xxxxx")
	}
	if u.RawQuery != "" {
		u.RawQuery = "xxxxx"
	}
	return u.Redacted()
}

// Reload reads the sources again. In next, live settings have their new values and all other settings keep the values
// of c. changed lists all settings that differ, with the values from the sources. After an error c remains valid.
func (c *Config) Reload() (next *Config, changed []Value, warnings []Warning, err error) {
	fresh, warnings, err := c.sources.Load()
	if err != nil {
		return nil, nil, warnings, err
	}
	l := newLoader()
	for _, from := range []struct {
		c    *Config
		live bool
	}{{c, false}, {fresh, true}} {
		for _, a := range from.c.assigned {
			if s, part := l.find(a.Key); s.Live == from.live {
				l.put(s, part, a)
			}
		}
	}
	next, err = l.finish(c.sources)
	return next, c.changed(fresh), warnings, err
}

// changed returns the values that are new or different in next, and the settings that next no longer has, with an empty
// value.
func (c *Config) changed(next *Config) []Value {
	now := map[string]Value{}
	for _, v := range c.values {
		now[v.Key] = v
	}
	var out []Value
	for _, v := range next.values {
		if old, ok := now[v.Key]; !ok || old.Value != v.Value {
			out = append(out, v.masked())
		}
		delete(now, v.Key)
	}
	for _, v := range c.values {
		if _, gone := now[v.Key]; gone {
			out = append(out, Value{Key: v.Key, setting: v.setting})
		}
	}
	return out
}

// Files returns the paths of the settings files that c was read from.
func (c *Config) Files() []string { return c.sources.Files }
