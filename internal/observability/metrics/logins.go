package metrics

import "github.com/warrenmq/warren/internal/auth"

// logins writes the metrics of the back ends for logins. Only providers that are in use have series.
func logins(p *Page, s auth.Stats) {
	p.Family("warren_auth_logins_total", Counter, "Answers of each back end to logins.")
	for _, b := range s.Backends {
		for outcome, n := range b.Logins {
			p.Labelled(float64(n), "backend", b.Name, "outcome", auth.Outcome(outcome).String())
		}
	}
	p.Family("warren_auth_checks_total", Counter,
		"Answers of each back end about permissions, except for those of internal and those that tokens allow.")
	for _, b := range s.Backends {
		for outcome, n := range b.Checks {
			if n > 0 {
				p.Labelled(float64(n), "backend", b.Name, "outcome", auth.Outcome(outcome).String())
			}
		}
	}
	provider := func(name, kind, help string, value func(auth.ProviderStats) float64) {
		p.Family("warren_auth_provider_"+name, kind, help)
		for _, one := range s.Providers {
			p.Labelled(value(one), "provider", one.Name)
		}
	}
	provider("up", Gauge, "0 if the last request to a directory, an HTTP service or an issuer has failed.",
		func(s auth.ProviderStats) float64 { return boolValue(!s.Down) })
	provider("requests_total", Counter, "Requests to it: one for a login, a permission or a key set.",
		func(s auth.ProviderStats) float64 { return float64(s.Requests) })
	provider("failures_total", Counter, "Requests that got no usable answer.",
		func(s auth.ProviderStats) float64 { return float64(s.Failed) })
	provider("seconds_total", Counter, "Time of all requests together.",
		func(s auth.ProviderStats) float64 { return s.Time.Seconds() })
	p.Family("warren_auth_cache_lookups_total", Counter, "Questions to the back end cache.")
	if s.Cached {
		p.Labelled(float64(s.CacheHits), "result", "hit")
		p.Labelled(float64(s.CacheMisses), "result", "miss")
	}
}
