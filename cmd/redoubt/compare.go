package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/compare"
)

// compareCmd compares the keys of a running cluster with those of another server.
type compareCmd struct {
	nodeAddr `embed:""`

	With             string `required:"" placeholder:"HOST:PORT" help:"The other side: a Redis, a Valkey, any node of a Redis Cluster, or a node of another Redoubt."`
	WithUser         string `help:"User to log in as there."`
	WithPassword     string `help:"Its password; REDOUBT_WITH_PASSWORD or --with-password-file hide it from other users of this machine."`
	WithPasswordFile string `help:"File with that password in its first line."`
	WithTLS          bool   `name:"with-tls" help:"Connect to the other side with TLS. For this side it is --tls."`
	WithCacert       string `help:"CA certificates that sign its certificate, PEM. Default: those of the system."`
	WithCert         string `help:"Certificate to present there, PEM."`
	WithKey          string `help:"Its private key, PEM."`
	WithSNI          string `name:"with-sni" help:"Name that its certificate must have. Default: the host of the address."`
	WithInsecure     bool   `help:"Do not check its certificate."`

	MoveDB    map[int]int   `placeholder:"FROM=TO" help:"Compare a database there with another one here, as import has moved it. May be repeated."`
	Tolerance time.Duration `default:"1s" help:"By how much expiry times may differ."`
	Settle    time.Duration `default:"2s" help:"How long a difference has to last: more than writes need to get from one side to the other."`
	Show      int           `default:"100" help:"How many differences are listed. All are counted."`
}

// errUndecided is the end of a comparison that has found no difference, but could not compare all keys.
var errUndecided = errors.New("no difference was found, but some keys kept changing: compare again when nothing writes")

// Run is called by kong.
func (c *compareCmd) Run(flags *nodeFlags) error {
	if c.Tolerance < 0 || c.Settle < 0 {
		return errors.New("--tolerance and --settle must not be negative")
	}
	ctx, cancel := untilSignal()
	defer cancel()
	bar := newCounter("compare")
	differ, change := 0, 0
	counts, err := compare.Compare(ctx, compare.Options{
		Here: compare.Server{Addr: c.Addr, Dial: c.dialer(flags)}, There: compare.Server{Addr: c.With, Dial: c.dialOther},
		Moved: c.MoveDB, Tolerance: c.Tolerance, Settle: c.Settle, Progress: func(keys int) { _ = bar.Add(keys) },
		Report: func(d compare.Difference) {
			count := &differ
			if d.Changes {
				count = &change
			}
			if *count++; *count <= c.Show {
				_ = bar.Clear()
				fmt.Println(differenceText(d))
			}
		},
	})
	_ = bar.Clear()
	switch {
	case ctx.Err() != nil:
		return errInterrupted
	case err != nil:
		return err
	}
	fmt.Printf("%d keys and %d libraries compared: %d differ, %d kept changing\n", counts.Keys, counts.Libraries, differ, change)
	switch {
	case differ > 0:
		return fmt.Errorf("%s (here) and %s (there) differ", c.Addr, c.With)
	case change > 0:
		return errUndecided
	}
	return nil
}

func differenceText(d compare.Difference) string {
	switch {
	case d.DB < 0:
		return fmt.Sprintf("library %q %s", d.Name, d.What)
	case d.Changes:
		return fmt.Sprintf("key %.200q of database %d keeps changing", d.Name, d.DB)
	}
	return fmt.Sprintf("key %.200q of database %d %s", d.Name, d.DB, d.What)
}

// dialer returns a function that connects to any address with these settings.
func (a nodeAddr) dialer(flags *nodeFlags) func(addr string) (redis.Conn, error) {
	return func(addr string) (redis.Conn, error) {
		other := a
		other.Addr = addr
		return other.dial(flags)
	}
}

// withFlags turns the names of flags in messages into those for the other side.
var withFlags = strings.NewReplacer("--password", "--with-password", "--cacert", "--with-cacert", "--cert", "--with-cert", "--key", "--with-key")

// dialOther connects to the other side. It gets nothing of the passwords and certificates of this side.
func (c *compareCmd) dialOther(addr string) (redis.Conn, error) {
	other := nodeAddr{Addr: addr, Timeout: c.Timeout, loginFlags: loginFlags{c.WithUser, c.WithPassword, c.WithPasswordFile}}
	conn, err := other.dial(&nodeFlags{clientFlags: clientFlags{TLS: c.WithTLS, Cacert: c.WithCacert, Cert: c.WithCert, Key: c.WithKey,
		SNI: c.WithSNI, Insecure: c.WithInsecure}})
	if err != nil {
		return nil, errors.New(withFlags.Replace(err.Error()))
	}
	if _, err := conn.Do("PING"); err != nil && !strings.HasPrefix(err.Error(), "NOPERM") {
		_ = conn.Close()
		return nil, fmt.Errorf("%v; REDOUBT_WITH_PASSWORD, --with-user and --with-tls say how to get in there", err)
	}
	return conn, nil
}
