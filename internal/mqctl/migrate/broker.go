package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

var dialer = link.Dialer{Network: machine.OS.Network}

// A Broker is one end of a Migration.
type Broker struct {
	Name string         // for messages to the user
	API  *client.Client // authenticated as an administrator
	Host string         // host of the API; "": this machine
	// URIs; "": the address that the API reports. The user in the URI moves the messages. If the URI has no user, a
	// temporary user does.
	AMQP, Kafka string

	at          *url.URL
	userCreated bool // tempUser was created
}

// tempUser is the temporary user that moves messages. This user has the tag impersonator, because the user-id of each
// message must be preserved.
const tempUser = "mqctl-migration"

const logoutTime = 10 * time.Second

// login determines the address for AMQP and creates tempUser.
func (b *Broker) login(ctx context.Context) (err error) {
	if b.at != nil {
		return nil
	}
	if b.AMQP != "" {
		u, err := link.ParseURI(b.AMQP, "/")
		if err == nil && u.Host == "" {
			err = errors.New("the URI of its AMQP port names no host")
		}
		if err != nil {
			return err
		}
		b.at, err = url.Parse(b.AMQP)
		if err != nil {
			return err
		}
		b.at.Path, b.at.RawPath = "", "" // set later for each vhost
	} else {
		b.at, err = b.listener(ctx, "amqp")
		if err != nil {
			return err
		}
	}
	return b.addUser(ctx)
}

// loginForKafka is login for Kafka's protocol. It returns a URI whose user name chooses the vhost.
func (b *Broker) loginForKafka(ctx context.Context, vhost string) (_ *url.URL, err error) {
	if b.Kafka != "" {
		b.at, err = url.Parse(b.Kafka)
	} else {
		b.at, err = b.listener(ctx, "kafka")
	}
	if err == nil && (!strings.HasPrefix(b.at.Scheme, "kafka") || b.at.Host == "") {
		err = errors.New("the URI of its Kafka port must be like kafka://host:9092")
	}
	if err == nil {
		err = b.addUser(ctx)
	}
	if err == nil {
		err = b.permit(ctx, vhost)
	}
	if err != nil {
		return nil, err
	}
	password, _ := b.at.User.Password()
	b.at.User = url.UserPassword(vhost+":"+b.at.User.Username(), password)
	return b.at, nil
}

// addUser creates tempUser, unless the URI has a user.
func (b *Broker) addUser(ctx context.Context) error {
	if b.at.User != nil {
		return nil
	}
	password := rand.Text()
	b.at.User = url.UserPassword(tempUser, password)
	b.userCreated = true
	return b.API.Put(ctx, client.Path("users", tempUser), object{"password": password, "tags": "impersonator"})
}

// listener returns the URI of the broker's port for a protocol, preferably one without TLS.
func (b *Broker) listener(ctx context.Context, protocol string) (*url.URL, error) {
	var is struct {
		Node      string
		Listeners []struct {
			Node, Protocol string
			IP             string `json:"ip_address"`
			Port           int
		}
	}
	if err := b.API.Get(ctx, "/overview?columns=node,listeners", &is); err != nil {
		return nil, err
	}
	var secure *url.URL
	for _, l := range is.Listeners {
		if l.Node != is.Node {
			continue
		}
		host := b.Host
		if ip := net.ParseIP(l.IP); host == "" && ip != nil && !ip.IsUnspecified() {
			host = l.IP
		}
		at := net.JoinHostPort(cmp.Or(host, "localhost"), strconv.Itoa(l.Port))
		switch l.Protocol {
		case protocol:
			return &url.URL{Scheme: protocol, Host: at}, nil
		case protocol + "/ssl":
			secure = &url.URL{Scheme: protocol + "s", Host: at}
		}
	}
	if secure == nil {
		return nil, fmt.Errorf("it has no listener for the protocol %s", protocol)
	}
	return secure, nil
}

// permit gives tempUser all permissions in a vhost, if that user moves the messages.
func (b *Broker) permit(ctx context.Context, vhost string) error {
	if !b.userCreated {
		return nil
	}
	return b.API.Put(ctx, client.Path("permissions", vhost, tempUser),
		object{"configure": ".*", "write": ".*", "read": ".*"})
}

// open connects to a vhost.
func (b *Broker) open(ctx context.Context, vhost string) (*link.Conn, error) {
	if err := b.permit(ctx, vhost); err != nil {
		return nil, err
	}
	return dialer.Open(ctx, []string{b.at.String()}, vhost, "mqctl migrate")
}

// open10 connects to a vhost over AMQP 1.0, after open has done so over AMQP 0-9-1.
func (b *Broker) open10(ctx context.Context, vhost string) (*link.Conn10, error) {
	at := *b.at
	at.Path, at.RawPath = "/"+vhost, "/"+url.PathEscape(vhost) // without a path the broker would choose
	c, err := dialer.Open10(ctx, []string{at.String()}, vhost, "mqctl migrate")
	if err != nil {
		return nil, fmt.Errorf("%s: no connection over AMQP 1.0 (%w); --only-amqp091 does without", b.Name, err)
	}
	return c, nil
}

// majorVersion returns the first number of the broker's version of RabbitMQ.
func (b *Broker) majorVersion(ctx context.Context) (int, error) {
	var overview struct {
		Version string `json:"rabbitmq_version"`
	}
	if err := b.API.Get(ctx, "/overview?columns=rabbitmq_version", &overview); err != nil {
		return 0, fmt.Errorf("%s: %w", b.Name, err)
	}
	major, _, _ := strings.Cut(overview.Version, ".")
	version, _ := strconv.Atoi(major)
	return version, nil
}

// logout deletes tempUser, even if the migration was interrupted.
func (b *Broker) logout() {
	if b.userCreated {
		ctx, cancel := context.WithTimeout(context.Background(), logoutTime)
		defer cancel()
		b.API.Delete(ctx, client.Path("users", tempUser)) // if this fails, the next run deletes it
	}
	b.at, b.userCreated = nil, false
}
