package node

import (
	"cmp"
	"fmt"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// initDefinitions imports the definitions that the settings name. If there are none, a fresh broker gets the default
// user and vhost, in one step. They are never created again: if they are missing later, they were deleted on purpose.
func (n *Node) initDefinitions(fresh bool) error {
	imports := n.cfg.Definitions.Path != "" || n.cfg.Definitions.Remote
	if fresh && (!imports || n.cfg.Definitions.WithDefaults) {
		if err := n.createDefaults(); err != nil {
			return err
		}
	}
	if imports {
		if err := n.importDefinitions(); err != nil {
			return err
		}
	}
	n.putBackupUser()
	n.reencryptAccessKeys()
	return nil
}

// createDefaults creates the default user and the default vhost.
func (n *Node) createDefaults() error {
	c := n.cfg
	doc := &definitions.Document{
		Users: []definitions.User{
			{Name: c.DefaultUser, Password: c.DefaultPass, Tags: append(definitions.Words{}, c.DefaultUserTags...)},
		},
		VHosts:      []definitions.VHost{{Name: c.DefaultVhost}},
		Permissions: []definitions.Permission{permission(c.DefaultUser, c.DefaultVhost, c.DefaultPermissions)},
	}
	if _, err := transfer.Import(n.broker, doc, "", true); err != nil {
		return fmt.Errorf("make the default user and vhost: %w", err)
	}
	return nil
}

func permission(user, vhost string, p config.Permissions) definitions.Permission {
	return definitions.Permission{User: user, VHost: vhost, Configure: p.Configure, Write: p.Write, Read: p.Read}
}

// vhostFits reports whether the pattern of a default_ setting, which config has validated, matches a vhost's name.
func (n *Node) vhostFits(source, name string) bool {
	budget := pattern.NewBudget(pattern.MaxSteps)
	fits := pattern.MustCompile(source).MatchWithin(name, budget)
	if budget.Spent() {
		n.log.Warn("pattern of a setting takes too many steps: the vhost does not get its defaults",
			"pattern", source, "vhost", name)
	}
	return fits
}

// vhostDefaults returns the users, operator policies and limits that the settings give to a new vhost.
func (n *Node) vhostDefaults(name string) *definitions.Document {
	c, doc := n.Settings(), new(definitions.Document)
	fits := func(vhosts string) bool { return n.vhostFits(vhosts, name) }
	for _, u := range c.DefaultUsers {
		if fits(u.VhostPattern) {
			doc.Users = append(doc.Users, definitions.User{
				Name: u.Name, Password: u.Password, Tags: append(definitions.Words{}, u.Tags...),
			})
			doc.Permissions = append(doc.Permissions, permission(u.Name, name, u.Permissions))
		}
	}
	for _, p := range c.DefaultPolicies {
		if fits(p.VhostPattern) {
			operator := policy.Policy{
				Pattern: p.QueuePattern, ApplyTo: cmp.Or(p.ApplyTo, "all"), Definition: p.Definition,
			}
			doc.Parameters = append(doc.Parameters, definitions.Parameter{
				VHost: name, Component: "operator_policy", Name: p.Name,
				Value: definitions.Value{Any: operator.Parameter()},
			})
		}
	}
	for _, l := range c.DefaultLimits {
		if !fits(l.Pattern) {
			continue
		}
		limits := make(map[string]any)
		if l.MaxConnections >= 0 {
			limits[parameter.MaxConnections] = int64(l.MaxConnections)
		}
		if l.MaxQueues >= 0 {
			limits[parameter.MaxQueues] = int64(l.MaxQueues)
		}
		for limit, n := range l.Quotas {
			limits[limit] = n
		}
		doc.Parameters = append(doc.Parameters, definitions.Parameter{
			VHost: name, Component: "vhost-limits", Name: "limits", Value: definitions.Value{Any: limits},
		})
		break
	}
	return doc
}
