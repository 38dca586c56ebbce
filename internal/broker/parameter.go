package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// A Parameter is the configuration of a component, such as a shovel or a federation upstream. Value is from JSON, see
// internal/definitions/term. A global parameter has neither VHost nor Component.
type Parameter struct {
	VHost, Component, Name string
	Value                  any
	Author                 parameter.Author // of a link or a set of upstreams; zero for any other parameter
}

// parameterOf returns a stored parameter of v.
func (v *VHost) parameterOf(id parameterID, stored any) Parameter {
	value, author := parameter.CutAuthor(stored)
	return Parameter{v.Name, id.component, id.name, value, author}
}

func compareParameters(a, b Parameter) int {
	return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
}

// Parameters returns the vhost's parameters, sorted by component and name. If component is not "" only its parameters
// are returned. Policies and limits are not included.
func (v *VHost) Parameters(component string) []Parameter {
	var out []Parameter
	for id, value := range v.config.Load().parameters {
		if component == "" || id.component == component {
			out = append(out, v.parameterOf(id, value))
		}
	}
	slices.SortFunc(out, compareParameters)
	return out
}

// Parameter returns one parameter.
func (v *VHost) Parameter(component, name string) (Parameter, bool) {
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
	case componentOperator:
		p, err := policy.FromParameter(vhost, name, value, true)
		return policyRecord(&p, component), err
	case componentLimits:
		limits, _ := value.(map[string]any) // RabbitMQ writes an empty list if there are none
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

// isPrivate reports whether a global parameter is replicated state of the broker's own. No client sees or changes such
// a parameter.
func isPrivate(name string) bool {
	return strings.HasPrefix(name, logoutPrefix) || strings.HasPrefix(name, restorePrefix) || name == lastBackupName
}

// GlobalParameters returns the parameters that belong to no vhost, sorted by name, without the private parameters.
func (b *Broker) GlobalParameters() []Parameter {
	m := *b.global.Load()
	out := make([]Parameter, 0, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if !isPrivate(name) {
			out = append(out, Parameter{Name: name, Value: m[name]})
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
