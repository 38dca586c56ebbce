package config

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"time"
)

// API configures the behaviour of the management API.
type API struct {
	PathPrefix   string   // of every path, "" or "/something"
	Origins      []string // origins of web pages whose scripts may use the API; "*": any
	OriginMaxAge time.Duration
	RatesMode    string        // basic, detailed or none
	DisableStats bool          // omit statistics unless a request asks for them
	QueueTotals  bool          // with DisableStats, include the numbers of messages nevertheless
	MaxBody      int64         // bytes of a request's body
	SessionTime  time.Duration // duration of a login to the web pages
	SignOn       SignOn
	Headers      map[string]string // added to every answer, by name

	NoPasswords           bool // the API takes tokens only, except at the operator's Unix socket
	FixedOperatorPolicies bool // operator policies can be changed only through the operator's Unix socket
}

func managementAPI() []Setting {
	return []Setting{
		{Key: "management.path_prefix",
			Doc: "Prefix of all paths of the management API, such as `/broker`.",
			Set: func(c *Config, _, value string) error {
				value = strings.Trim(value, "/")
				if strings.ContainsAny(value, " ?#%") {
					return fmt.Errorf("%q is not a path", value)
				}
				c.API.PathPrefix = ""
				if value != "" {
					c.API.PathPrefix = "/" + value
				}
				return nil
			}},
		{Key: "management.cors.allow_origins.$n",
			Doc: "Origin whose pages may use the management API in a browser, " +
				"such as `https://ops.example.com`; `*` allows all.",
			Set:   appended(func(c *Config) *[]string { return &c.API.Origins }),
			Clear: func(c *Config) { c.API.Origins = nil }},
		{Key: "management.cors.allow_origins",
			Doc: "`none` allows no origin.",
			Set: none(func(c *Config) { c.API.Origins = nil })},
		{Key: "management.cors.max_age", Default: "1800",
			Doc: "Seconds for which browsers may cache the answer to a CORS preflight request.",
			Set: duration(time.Second, func(c *Config) *time.Duration { return &c.API.OriginMaxAge })},
		header("management.hsts.policy", "Strict-Transport-Security", ""),
		header("management.csp.policy", "Content-Security-Policy", " The web pages' own policy applies as well."),
		header("management.headers.content_type_options", "X-Content-Type-Options", ""),
		header("management.headers.frame_options", "X-Frame-Options", " The web pages always have `DENY`."),
		header("management.headers.xss_protection", "X-XSS-Protection", ""),
		{Key: "management.rates_mode", Default: "basic",
			Doc: "`none` omits message rates from the management API; `detailed` is the same as `basic`.",
			Set: OneOf(func(c *Config, v string) { c.API.RatesMode = v }, "basic", "detailed", "none")},
		{Key: "management.disable_stats", Default: "false",
			Doc: "Omit statistics from the management API's answers, like `disable_stats=true` in a request.",
			Set: Boolean(func(c *Config) *bool { return &c.API.DisableStats })},
		{Key: "management.enable_queue_totals", Default: "false",
			Doc: "Include queues' message counts in spite of `management.disable_stats`.",
			Set: Boolean(func(c *Config) *bool { return &c.API.QueueTotals })},
		{Key: "management.login_session_timeout", Default: "480",
			Doc: "Minutes until a login to the web pages expires.",
			Set: duration(time.Minute, func(c *Config) *time.Duration { return &c.API.SessionTime })},
		{Key: "management.restrictions.operator_policy_changes.disabled", Default: "false",
			Doc: "Refuse changes of operator policies, except by `mqctl` on the broker's own machine.",
			Set: Boolean(func(c *Config) *bool { return &c.API.FixedOperatorPolicies })},
		{Key: "management.http.max_body_size", Default: "20000000",
			Doc: "Maximum size of a request in bytes, such as definitions to import.",
			Set: Bytes(1024, math.MaxInt32, func(c *Config) *int64 { return &c.API.MaxBody })},
	}
}

// header returns the setting for a header of the management API's answers. more continues its description.
func header(key, name, more string) Setting {
	return Setting{Key: key, Doc: "Value of the header `" + name + "` in all answers of the management port." + more,
		Set: func(c *Config, _, value string) error {
			if value == "" {
				return nil
			}
			headers := map[string]string{} // a new map, because copies of a Config share the old one
			maps.Copy(headers, c.API.Headers)
			headers[name] = value
			c.API.Headers = headers
			return nil
		}}
}

func appended(field func(*Config) *[]string) setter {
	return func(c *Config, _, value string) error {
		*field(c) = append(*field(c), value)
		return nil
	}
}
