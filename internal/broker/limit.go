package broker

import (
	"maps"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// Limits returns the vhost's limits by name. A negative limit means no limit. The caller must not change the map.
func (v *VHost) Limits() map[string]int64 { return v.config.Load().limits }

// reached reports whether n objects already exhaust a limit. A negative limit means no limit.
func reached(limits map[string]int64, name string, n int) (most int64, ok bool) {
	most, ok = limits[name]
	return most, ok && most >= 0 && int64(n) >= most
}

func (b *Broker) limitsOf(user string) map[string]int64 {
	u, _ := b.Users().User(user)
	return u.Limits
}

// checkQueueLimit returns an error if another queue in t would exceed the limit in r.
func (r *vhostConfig) checkQueueLimit(queues int, cfg *queue.Config) error {
	if most, ok := reached(r.limits, parameter.MaxQueues, queues); ok {
		return amqp.LimitErrorf(amqp.PreconditionFailed,
			"cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", cfg.Name, cfg.VHost, most)
	}
	return nil
}

// SetLimit sets one of the vhost's limits, and returns when the change is safe. The error for an unknown limit or an
// invalid value is a *parameter.Error.
func (v *VHost) SetLimit(name string, value any) error {
	if err := parameter.CheckVHostLimits(map[string]any{name: value}); err != nil {
		return err
	}
	_, err := propose(v.broker, &setLimit{v, name, value.(int64), false}, nil)
	return err
}

// ClearLimit removes one of the vhost's limits.
func (v *VHost) ClearLimit(name string) error {
	_, err := propose(v.broker, &setLimit{v: v, name: name, clear: true}, nil)
	return err
}

// setLimit is the change that sets or removes a limit. The value is valid.
type setLimit struct {
	v     *VHost
	name  string
	n     int64
	clear bool
}

func (o *setLimit) code(c *codec) {
	c.vhost(&o.v)
	c.String(&o.name)
	c.Integer(&o.n)
	c.Flags(&o.clear)
}

func (o *setLimit) do(_ *Broker, env changeEnv) error {
	return o.v.changeConfig(env, func(now *vhostConfig) (*vhostConfig, error) {
		limits := maps.Clone(now.limits)
		if limits == nil {
			limits = make(map[string]int64)
		}
		if o.clear {
			delete(limits, o.name)
		} else {
			limits[o.name] = o.n
		}
		if len(limits) == 0 {
			return now.drop(parameterID{parameter.Limits, parameter.LimitsName}), nil
		}
		return now.put(limitsRecord(o.v.Name, limits))
	})
}

func limitsRecord(vhost string, limits map[string]int64) parameterRecord {
	value := make(map[string]any, len(limits))
	for name, n := range limits {
		value[name] = n
	}
	return parameterRecord{VHost: vhost, Component: parameter.Limits, Name: parameter.LimitsName,
		Value: term.JSON(value)}
}
