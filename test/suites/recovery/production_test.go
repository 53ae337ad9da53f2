//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"redoubt/internal/archive/s3model"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// productionHosts stands in for systemd. Host N has the settings etcN/redoubt.conf and the data directory dN, and
// systemctl acts on all $hosts at once.
const productionHosts = `
unit() { set -a; . etc1/redoubt.env; REDOUBT_DATA_DIR=d$1 REDOUBT_CONFIG=etc$1/redoubt.conf exec redoubt "${@:2}"; }
boot() { (unit $1 check-config); unit $1 serve 2>>d$1.log & pid[$1]=$!; }
hosts=1
systemctl() {
	case "$*" in
	"start redoubt") boot 1; until (unit 1 health); do sleep 0.2; done ;;
	"start --no-block redoubt") for n in $hosts; do boot $n; done ;;
	"stop redoubt") for n in $hosts; do kill ${pid[n]}; done; for n in $hosts; do wait ${pid[n]}; done ;;
	*) false ;;
	esac
}`

var codeBlock = regexp.MustCompile(`(?m)(^    .*\n)+`)

func readManual(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(harness.Path(path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// codeBlocks returns a page's indented code blocks. It checks their number because callers select them by position.
func codeBlocks(t *testing.T, path string, want int) []string {
	t.Helper()
	blocks := codeBlock.FindAllString(readManual(t, path), -1)
	if len(blocks) != want {
		t.Fatalf("%s has %d code blocks, want %d", path, len(blocks), want)
	}
	return blocks
}

// onThisMachine replaces the guides' addresses, paths and object store with local ones.
func onThisMachine(t *testing.T) *strings.Replacer {
	pairs := []string{"/etc/redoubt", "etc1", "/var/lib/redoubt", "d1", "s3://bucket", "s3://" + s3model.Bucket,
		"IP:10.0.0.$n", "IP:127.0.0.1", "-g redoubt", "",
		"SECRET-KEY", "secret", "https://s3.example", s3model.New(s3model.Behaviour{}).Listen(t)}
	for i, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "", "10.0.1.1", "10.0.1.2", "10.0.1.3"} {
		if n := fmt.Sprint(i + 1); host != "" { // node 4 is the drill's copy
			pairs = append(pairs, host+":6379", "127.0.0.1:700"+n, host+":16379", "127.0.0.1:800"+n, host+":8379",
				ports.Cluster.Free(t))
		}
	}
	return strings.NewReplacer(pairs...)
}

// production is a story that has followed the systemd deployment guide.
type production struct {
	*story
	local    *strings.Replacer
	settings string // as printed for the first host
}

func newProduction(t *testing.T, withTLS bool) production {
	deploy := codeBlocks(t, "docs/guides/deploy-with-systemd.md", 4) // the first installs the unit
	settings := deploy[1]
	secrets := deploy[2]
	defineLive := deploy[3]
	tls := codeBlocks(t, "docs/guides/enable-tls.md", 5) // the last two are for Compose
	makeCerts := tls[0]
	installCerts := tls[1]
	tlsSettings := tls[2]
	local := onThisMachine(t)
	s := newStory(t)
	s.run("mkdir etc1; export REDOUBT_TLS_SENTINEL_PORT=0")
	stranger := "redis-cli -p 7002"
	if withTLS {
		nodetest.Tool(t, "openssl")
		s.run(local.Replace(makeCerts + strings.Replace(installCerts, "1", "{1,2,3}", 1)))
		settings = strings.Replace(settings, "    listen 10.0.0.1:6379\n", tlsSettings, 1)
		stranger = "redoubt call --addr 127.0.0.1:7002 --tls --cacert node-ca.crt"
	}
	p := production{s, local, settings}
	for id := 1; id <= 3; id++ {
		p.configure(id, id, settings)
	}
	s.run(local.Replace(secrets) + productionHosts)
	s.run("boot 1; boot 2; boot 3")
	p.awaitShipping(1)
	harness.MustContain(t, s.run(stranger+" GET drill || true"), "NOAUTH")
	s.run(local.Replace(defineLive))
	return p
}

// configure writes the settings file of a host, given the settings of the member with ID 1.
func (p production) configure(host, id int, settings string) {
	own := regexp.MustCompile(`(id |listen 10\.0\.\d\.|node|peer)1`).ReplaceAllString(settings, fmt.Sprint("${1}", id))
	p.run(fmt.Sprintf("mkdir -p etc%[1]d; cat >etc%[1]d/redoubt.conf <<'END'\n%[2]sEND", host, p.local.Replace(own)))
}

// recover plans at a host with more flags, restarts all $hosts with the token of a row, and waits for their archive.
func (p production) recover(host int, flags, row string) {
	p.t.Helper()
	blocks := p.tell(recoveryPage, "With the binary", 3)
	atHost := strings.NewReplacer("etc1", fmt.Sprint("etc", host), "\n", " ")
	token := p.plan(atHost.Replace(p.local.Replace(blocks[0]))+flags, row)
	p.run(blocks[1])
	p.run(strings.Replace(p.local.Replace(blocks[2]), "TOKEN", token, 1))
	p.awaitShipping(host)
}

func (p production) awaitShipping(host int) {
	p.run(fmt.Sprintf("until (unit %d status) | grep -c shipping; do sleep 0.5; done", host))
}

func (p production) expectAt(host int, key, want string) {
	p.t.Helper()
	harness.MustContain(p.t, p.run(fmt.Sprintf("(unit %d call GET %s)", host, key)), want)
}

// TestProduction follows the systemd deployment, TLS, recovery drill and recovery guides.
func TestProduction(t *testing.T) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) { runProduction(t, false) })
	t.Run("TLS", func(t *testing.T) { runProduction(t, true) })
}

func runProduction(t *testing.T, withTLS bool) {
	drill := codeBlocks(t, "docs/guides/run-a-recovery-drill.md", 3)
	check := drill[0]
	loseDisk := drill[1]
	restoreCopy := drill[2]
	s := newProduction(t, withTLS)
	local := s.local
	harness.MustContain(t, s.run(local.Replace(check)), "leader", "follower")
	if withTLS {
		harness.MustContain(t, s.run("redoubt status --addr 127.0.0.1:7002 || true"), "add --tls")
	}
	s.run("until live call CONFIG GET maxmemory | grep -cx 10737418240; do sleep 0.5; done")

	before := s.read("d1/NODE")
	value := regexp.MustCompile(`written at .*`).FindString(s.run(local.Replace(loseDisk)))
	if value == "" || s.read("d1/NODE") == before {
		t.Fatal("the node has not healed with the write that it missed")
	}
	harness.MustContain(t, s.run(local.Replace(restoreCopy)), "verified from", value)
	s.run("live status")

	// After a real restore, the archive has two lines.
	s.run(`kill -9 ${pid[@]}; wait; rm -r d1 d2 d3
boot 1; boot 2; boot 3; hosts="1 2 3"`)
	s.recover(1, "", `(?s)(empty.*){3}Keep timeline`)
	s.run(`until live call SET drill "in the second line"; do sleep 0.5; done`)
	harness.MustContain(t, s.run(local.Replace(restoreCopy)), "in the second line")

	s.run(`live call SET drill "on the survivor"; (unit 3 call GET drill)
kill -9 ${pid[1]} ${pid[2]}; wait ${pid[1]} ${pid[2]} || rm -r d1 d2
boot 1; boot 2`)
	s.recover(1, "", `(?s)no leader.*Keep \S+3\b[^\n]*\n +Recommended`)
	s.expectAt(1, "drill", "on the survivor")
}

func TestProductionReturnsToEarlierState(t *testing.T) {
	t.Parallel()
	s := newProduction(t, false)
	plans := strings.Split(s.tell(recoveryPage, "Return to an earlier state", 1)[0], "\n")
	flags := strings.NewReplacer("redoubt recover --plan", "", "TIME", "$at")
	s.run(`hosts="1 2 3"
live call SET key "in the backup"; live backup --out nightly.backup
live call SET key "in the archive"; sleep 2; at=$(date -u +%FT%TZ); sleep 1
live call SET key "given up"`)
	s.recover(1, flags.Replace(plans[0]), "Keep timeline")
	s.expectAt(2, "key", "in the archive")
	s.recover(1, flags.Replace(plans[1]), "Keep the backup")
	s.expectAt(3, "key", "in the backup")
}

// The copy has the original's secret, and starts while the original is down, so only its name protects the original.
func TestProductionCopyOfSnapshots(t *testing.T) {
	t.Parallel()
	s := newProduction(t, false)
	staging := regexp.MustCompile(`(?m)^ +(cluster|installation|archive) .*\n`).ReplaceAllString(s.settings, "")
	staging = strings.ReplaceAll(staging, "10.0.0.", "10.0.1.") + s.tell(copyPage, "From volume snapshots", 1)[0]
	s.run(`live call SET key original; hosts="1 2 3"; systemctl stop redoubt`)
	for id := 1; id <= 3; id++ {
		s.configure(id+4, id, staging)
		s.run(fmt.Sprintf("cp -r d%d d%d; boot %[2]d", id, id+4))
	}
	s.run(`until grep -c "this data directory is a copy" d5.log; do sleep 0.2; done
systemctl start --no-block redoubt; hosts="5 6 7"`)
	s.awaitShipping(1)
	s.recover(5, "", "Keep a separate cluster")
	s.expectAt(6, "key", "original")
	s.run("(unit 7 call FLUSHALL); live call SET later yes")
	s.awaitShipping(1)
	s.expectAt(1, "key", "original")
}

func TestProductionAlertsExist(t *testing.T) {
	steps, _, _ := strings.Cut(readManual(t, "docs/guides/set-up-alerts.md"), "\n## Alerts\n")
	names := regexp.MustCompile(`Redoubt[A-Z]\w+`).FindAllString(steps, -1)
	harness.MustContain(t, steps, "every alert with `severity: critical`")
	for _, name := range names {
		harness.MustContain(t, readManual(t, "deploy/prometheus/alerts.yml"), "alert: "+name+"\n")
	}
}
