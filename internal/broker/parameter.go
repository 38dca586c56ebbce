package broker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// parameterOf returns a stored parameter of v.
func (v *VHost) parameterOf(id parameterID, stored any) parameter.Parameter {
	value, author := parameter.CutAuthor(stored)
	return parameter.Parameter{VHost: v.Name, Component: id.component, Name: id.name, Value: value, Author: author}
}

func compareParameters(a, b parameter.Parameter) int {
	return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
}

// Parameters returns the vhost's parameters, sorted by component and name. If component is not "" only its parameters
// are returned. Policies and limits are not included.
func (v *VHost) Parameters(component string) []parameter.Parameter {
	var out []parameter.Parameter
	for id, value := range v.config.Load().parameters {
		if component == "" || id.component == component {
			out = append(out, v.parameterOf(id, value))
		}
	}
	slices.SortFunc(out, compareParameters)
	return out
}

// Parameter returns one parameter.
func (v *VHost) Parameter(component, name string) (parameter.Parameter, bool) {
	id := parameterID{component, name}
	value, ok := v.config.Load().parameters[id]
	return v.parameterOf(id, value), ok
}

// SetParameter adds or replaces a parameter, and returns when the change is safe. The error for an invalid value is a
// *parameter.Error. SetParameter can set limits and operator policies too. See parameter.HasAuthor for author.
func (v *VHost) SetParameter(component, name string, value any, author parameter.Author) error {
	r, err := checkedParameter(v.Name, component, name, value, author)
	if err != nil {
		return err
	}
	return v.setParameter(r)
}

// checkedParameter validates a parameter and converts it to its stored form.
func checkedParameter(vhost, component, name string, value any, author parameter.Author) (parameterRecord, error) {
	switch component {
	case parameter.OperatorPolicy:
		p, err := policy.FromParameter(vhost, name, value, true)
		return policyRecord(&p, component), err
	case parameter.Limits:
		limits := term.Sizes(value) // RabbitMQ writes an empty list if there are none
		if err := parameter.CheckVHostLimits(limits); err != nil {
			return parameterRecord{}, err
		}
		numbers, err := limitsFrom(limits)
		return limitsRecord(vhost, numbers), err
	}
	stored := value
	if parameter.HasAuthor(component) {
		stored = parameter.WithAuthor(value, author)
	}
	r := parameterRecord{VHost: vhost, Component: component, Name: name, Value: term.JSON(stored)}
	return r, parameter.Check(component, name, value)
}

// DeleteParameter deletes a parameter. It reports whether the parameter existed.
func (v *VHost) DeleteParameter(component, name string) (found bool, err error) {
	return v.deleteParameter(parameterID{component, name})
}

const clusterName = "cluster_name"

// ClusterIDName is the global parameter that identifies a broker for life, as in RabbitMQ. internal/node sets it.
const ClusterIDName = "internal_cluster_id"

// A private parameter is a replicated number that a part of the broker keeps as a global parameter. No client sees or
// changes it. Its stored name is privatePrefix, and a name that begins with one of privateNames.
const privatePrefix = "internal_"

var privateNames = []string{"logout.", "restore.", "last_backup"}

func isPrivate(stored string) bool {
	name, ok := strings.CutPrefix(stored, privatePrefix)
	return ok && slices.ContainsFunc(privateNames, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// Private returns a private parameter; 0 if it is not set.
func (b *Broker) Private(name string) int64 {
	n, _ := (*b.global.Load())[privatePrefix+name].(int64)
	return n
}

// Privates returns the private parameters whose names have a prefix.
func (b *Broker) Privates(prefix string) map[string]int64 {
	all := map[string]int64{}
	for stored, value := range *b.global.Load() {
		if strings.HasPrefix(stored, privatePrefix+prefix) {
			all[stored[len(privatePrefix):]], _ = value.(int64)
		}
	}
	return all
}

// SetPrivate sets a private parameter, or deletes it if n is 0. It returns when the change is safe.
func (b *Broker) SetPrivate(name string, n int64) error {
	o := &setGlobal{name: privatePrefix + name, gone: true}
	if n != 0 {
		o.value, o.gone = fmt.Sprint(n), false
	}
	_, err := propose(b, o, nil)
	return err
}

// GlobalParameters returns the parameters that belong to no vhost, sorted by name, without the private parameters.
func (b *Broker) GlobalParameters() []parameter.Parameter {
	m := *b.global.Load()
	out := make([]parameter.Parameter, 0, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if !isPrivate(name) {
			out = append(out, parameter.Parameter{Name: name, Value: m[name]})
		}
	}
	return out
}

// GlobalParameter returns the global parameter called name.
func (b *Broker) GlobalParameter(name string) (value any, ok bool) {
	if isPrivate(name) {
		return nil, false
	}
	value, ok = (*b.global.Load())[name]
	return value, ok
}

// SetGlobalParameter adds or replaces a global parameter, and returns when the change is safe.
func (b *Broker) SetGlobalParameter(name string, value any) error {
	if isPrivate(name) {
		return amqp.Errorf(amqp.PreconditionFailed, "the name of the global parameter '%s' is reserved", name)
	}
	_, err := propose(b, &setGlobal{name: name, value: term.JSON(value)}, nil)
	return err
}

// DeleteGlobalParameter deletes a global parameter. It reports whether the parameter existed.
func (b *Broker) DeleteGlobalParameter(name string) (found bool, err error) {
	_, found = b.GlobalParameter(name)
	if !found {
		return false, nil
	}
	_, err = propose(b, &setGlobal{name: name, gone: true}, nil)
	return true, err
}

// setGlobal is the change that sets or deletes a global parameter.
type setGlobal struct {
	name, value string // value is JSON
	gone        bool
}

func (o *setGlobal) code(c *codec) {
	c.Strings(&o.name, &o.value)
	c.Flags(&o.gone)
}

func (o *setGlobal) do(b *Broker, _ changeEnv) error {
	var value any
	if !o.gone {
		var err error
		value, err = term.Parse([]byte(o.value))
		if err != nil {
			return err
		}
	}
	next := maps.Clone(*b.global.Load())
	next[o.name] = value
	if o.gone {
		delete(next, o.name)
	}
	b.global.Store(&next)
	return nil
}

// restoreGlobal adds r to a broker that is not in use yet.
func (b *Broker) restoreGlobal(r globalRecord) error {
	value, err := term.Parse([]byte(r.Value))
	(*b.global.Load())[r.Name] = value
	return err
}

// ClusterName returns the name in the server properties that clients receive: the global parameter cluster_name, or
// else the setting.
func (b *Broker) ClusterName() string {
	if name, ok := b.GlobalParameter(clusterName); ok {
		if s, ok := name.(string); ok {
			return s
		}
	}
	return b.opt.ClusterName
}

// SetClusterName sets the global parameter cluster_name.
func (b *Broker) SetClusterName(name string) error {
	if name == "" {
		return amqp.Errorf(amqp.PreconditionFailed, "a cluster name cannot be empty")
	}
	return b.SetGlobalParameter(clusterName, name)
}
