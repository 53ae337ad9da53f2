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
	"redoubt/test/tier"
)

// productionHosts stands in for systemd. Host N has the settings etcN/redoubt.conf and the data directory dN, and the
// drill runs on host 1.
const productionHosts = `
unit() { set -a; . etc1/redoubt.env; REDOUBT_DATA_DIR=d$1 REDOUBT_CONFIG=etc$1/redoubt.conf exec redoubt "${@:2}"; }
boot() { (unit $1 check-config); unit $1 serve 2>>d$1.log & pid[$1]=$!; }
systemctl() {
	case $1 in
	start) boot 1; until (unit 1 health); do sleep 0.2; done ;;
	stop) kill ${pid[1]}; wait ${pid[1]} ;;
	*) false ;;
	esac
}`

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
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(readManual(t, path), -1)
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
	for _, n := range []string{"1", "2", "3"} {
		host := "10.0.0." + n
		pairs = append(pairs, host+":6379", "127.0.0.1:700"+n, host+":16379", "127.0.0.1:800"+n, host+":8379",
			ports.Cluster.Free(t))
	}
	return strings.NewReplacer(pairs...)
}

// TestProduction follows the systemd deployment, TLS and recovery drill guides.
func TestProduction(t *testing.T) {
	tier.E2E(t) // a shell runs the commands
	t.Parallel()
	t.Run("plain", func(t *testing.T) { runProduction(t, false) })
	t.Run("TLS", func(t *testing.T) { runProduction(t, true) })
}

func runProduction(t *testing.T, withTLS bool) {
	deploy := codeBlocks(t, "docs/guides/deploy-with-systemd.md", 4) // the first installs the unit
	settings := deploy[1]
	secrets := deploy[2]
	defineLive := deploy[3]
	tls := codeBlocks(t, "docs/guides/enable-tls.md", 5) // the last two are for Compose
	makeCerts := tls[0]
	installCerts := tls[1]
	tlsSettings := tls[2]
	drill := codeBlocks(t, "docs/guides/run-a-recovery-drill.md", 3)
	check := drill[0]
	loseDisk := drill[1]
	restoreCopy := drill[2]
	local := onThisMachine(t)
	s := newStory(t)
	s.run("mkdir etc1 etc2 etc3; export REDOUBT_TLS_SENTINEL_PORT=0")
	stranger := "redis-cli -p 7002"
	if withTLS {
		nodetest.Tool(t, "openssl")
		s.run(local.Replace(makeCerts + strings.Replace(installCerts, "1", "{1,2,3}", 1)))
		settings = strings.Replace(settings, "    listen 10.0.0.1:6379\n", tlsSettings, 1)
		stranger = "redoubt call --addr 127.0.0.1:7002 --tls --cacert node-ca.crt"
	}
	for _, n := range []string{"1", "2", "3"} {
		own := strings.NewReplacer("id 1", "id "+n, "listen 10.0.0.1", "listen 10.0.0."+n,
			"node1", "node"+n, "peer1", "peer"+n).Replace(settings)
		s.run(fmt.Sprintf("cat >etc%s/redoubt.conf <<'END'\n%sEND", n, local.Replace(own)))
	}
	s.run(local.Replace(secrets) + productionHosts)
	s.run("boot 1; boot 2; boot 3; until (unit 1 status) | grep -c shipping; do sleep 0.5; done")
	harness.MustContain(t, s.run(stranger+" GET drill || true"), "NOAUTH")
	harness.MustContain(t, s.run(local.Replace(defineLive+check)), "leader", "follower")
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
for n in 1 2 3; do REDOUBT_RESTORE_TO=2999-01-01T00:00:00Z boot $n; done
until live call SET drill "in the second line"; do sleep 0.5; done`)
	harness.MustContain(t, s.run(local.Replace(restoreCopy)), "in the second line")
}

func TestProductionAlertsExist(t *testing.T) {
	steps, _, _ := strings.Cut(readManual(t, "docs/guides/set-up-alerts.md"), "\n## Alerts\n")
	names := regexp.MustCompile(`Redoubt[A-Z]\w+`).FindAllString(steps, -1)
	harness.MustContain(t, steps, "every alert with `severity: critical`")
	for _, name := range names {
		harness.MustContain(t, readManual(t, "deploy/prometheus/alerts.yml"), "alert: "+name+"\n")
	}
}
