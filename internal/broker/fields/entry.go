package fields

import "github.com/warrenmq/warren/internal/auth"

// Entry codes a user, a permission or an access key.
func (c *Codec) Entry(e *auth.Entry) {
	var kind uint64
	switch of := (*e).(type) {
	case auth.User:
		kind = 3 * uint64(min(len(of.SCRAMKeys), 1)) // 3 is a user with keys, and needs versions.Kafka
	case auth.PermissionEntry:
		kind = 1
	case auth.TopicPermissionEntry:
		kind = 2
	case auth.AccessKey:
		kind = 4 // needs versions.AccessKeys
	}
	c.Number(&kind)
	switch kind {
	case 0, 3:
		u, _ := (*e).(auth.User)
		hashing := uint64(u.Hashing)
		c.Strings(&u.Name, &u.PasswordHash)
		c.Number(&hashing)
		List(c, &u.Tags, (*Codec).String)
		c.Integers(&u.Limits)
		if kind == 3 {
			c.String(&u.SCRAMKeys)
		}
		u.Hashing = auth.Hashing(hashing)
		*e = u
	case 1:
		p, _ := (*e).(auth.PermissionEntry)
		c.Strings(&p.User, &p.Vhost, &p.Configure, &p.Write, &p.Read)
		*e = p
	case 2:
		p, _ := (*e).(auth.TopicPermissionEntry)
		c.Strings(&p.User, &p.Vhost, &p.Exchange, &p.Write, &p.Read)
		*e = p
	case 4:
		k, _ := (*e).(auth.AccessKey)
		c.Strings(&k.ID, &k.User, &k.VHost, &k.Ciphertexts)
		*e = k
	default:
		c.Bad = true
	}
}
