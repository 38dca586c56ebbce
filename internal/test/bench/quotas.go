package main

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// The vhosts of setup.quotas, besides /, which has no limits.
const (
	limitedVHost   = "limited"   // may publish limitedRate messages a second
	unreachedVHost = "unreached" // has all quotas, far above any load
	limitedRate    = 1000
)

// quotaDefinitions is the file with those vhosts, in a node's folder.
const quotaDefinitions = "quotas.json"

// writeQuotas writes quotaDefinitions.
func writeQuotas(dir string) error {
	type object map[string]any
	limits := map[string]object{
		"/":          {},
		limitedVHost: {"max-publish-rate": limitedRate},
		unreachedVHost: {
			"max-publish-rate": int64(1e8), "max-publish-bytes-rate": int64(1e11), "max-deliver-rate": int64(1e8),
			"max-bytes": int64(1e11),
		},
	}
	doc := map[string][]object{"users": {{"name": "guest", "password": "guest", "tags": "administrator"}}}
	for name, value := range limits {
		doc["vhosts"] = append(doc["vhosts"], object{"name": name})
		doc["permissions"] = append(doc["permissions"],
			object{"user": "guest", "vhost": name, "configure": ".*", "write": ".*", "read": ".*"})
		doc["parameters"] = append(doc["parameters"],
			object{"vhost": name, "component": "vhost-limits", "name": "limits", "value": value})
	}
	text, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, quotaDefinitions), text, 0o644)
}

var floodRows = []row{
	{name: "rate", unit: "% off the limit", goal: goal{limit: 25}},
	{name: "bystander alone", unit: "µs, p99"},
	{name: "bystander", unit: "µs, p99"},
	{name: "bystander, ratio", unit: "times the latency", goal: goal{limit: 2}},
}

var unreachedRows = []row{
	{name: "without", unit: cpuPerMillion},
	{name: "with", unit: cpuPerMillion},
	{name: "ratio", unit: "times the CPU", goal: goal{limit: 1.03}},
}

var quotaCases = []benchCase{
	{
		name:  "quota-flood",
		about: "three publishers, 1 KiB, 1,000 unconfirmed each, in a vhost limited to 1,000 a second; and a bystander",
		rows:  floodRows, setup: setup{quotas: true}, warrenOnly: true, run: flood,
	}, {
		name: "quota-flood-cluster", about: "like quota-flood, with a publisher on each of three nodes",
		rows: floodRows, setup: setup{quotas: true}, warrenOnly: true, cluster: true, run: flood,
	}, {
		name: "quota-unreached-transient", about: "a vhost with all quotas, none of them reached: 100 B, transient",
		rows: unreachedRows, setup: setup{quotas: true}, warrenOnly: true,
		run: unreached(perf.Config{BodySize: 100, Lag: 1024}),
	}, {
		name: "quota-unreached-persistent", about: "the same with 1 KiB, persistent, at most 256 unconfirmed",
		rows: unreachedRows, setup: setup{quotas: true}, warrenOnly: true,
		run: unreached(perf.Config{BodySize: durableBody, Durable: true, Persistent: true, Window: 256}),
	},
}

// flood measures the confirms of a bystander in the vhost /: alone, and while a limited tenant publishes all it can.
func flood(ctx context.Context, b *broker, opt options) ([]figure, error) {
	opt.warmup = max(opt.warmup, 2*time.Second)  // for the first burst
	if err := pause(ctx, calmTime); err != nil { // the work after a start would flatter the ratio
		return nil, err
	}
	bystander := perf.Config{
		Producers: 1, Consumers: 1, BodySize: 100, Rate: 1000, Window: 256, Durable: true, Persistent: true,
	}
	alone, err := measure(ctx, b, opt, bystander)
	if err != nil {
		return nil, err
	}
	var tenant perf.Result
	done := make(chan error)
	go func() { // ends with its run
		cfg := perf.Config{
			Producers: 3, Consumers: 1, BodySize: durableBody, Window: 1000, Durable: true, Persistent: true,
		}
		cfg.Vhost = limitedVHost
		var err error
		tenant, err = measure(ctx, b, opt, cfg)
		done <- err
	}()
	beside, err := measure(ctx, b, opt, bystander)
	if err := errors.Join(err, <-done); err != nil {
		return nil, err
	}
	before, after := quantile(&alone.ConfirmLatency, 0.99), quantile(&beside.ConfirmLatency, 0.99)
	off := figure{value: 100 * math.Abs(tenant.Rate()/limitedRate-1), rate: tenant.Rate()}
	return []figure{off, before, after, {value: after.value / before.value}}, nil
}

// unreached returns the function of a case that runs cfg without quotas, and with quotas that it does not reach.
func unreached(cfg perf.Config) runFunc {
	cfg.Producers, cfg.Consumers, cfg.AckEvery, cfg.Prefetch = 1, 1, 64, 256
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		var list [2]figure
		for _, i := range []int{0, 1, 1, 0} { // a run may gain or suffer from the run before it
			cfg.Vhost = []string{"/", unreachedVHost}[i]
			res, err := measure(ctx, b, opt, cfg)
			if err != nil {
				return nil, err
			}
			one := cost(&res)
			one.value = list[i].value + one.value/2
			list[i] = one
		}
		return []figure{list[0], list[1], {value: list[1].value / list[0].value}}, nil
	}
}
