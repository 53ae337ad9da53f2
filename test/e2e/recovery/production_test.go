package recovery_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"redoubt/internal/archive/s3model"
	"redoubt/test/internal/harness"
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

// onThisMachine replaces the addresses, the paths and the store of docs/PRODUCTION.md with those of a story.
func onThisMachine(t *testing.T) *strings.Replacer {
	pairs := []string{"/etc/redoubt", "etc1", "/var/lib/redoubt", "d1", "s3://bucket", "s3://" + s3model.Bucket,
		"SECRET-KEY", "secret", "https://s3.example", s3model.New(s3model.Behaviour{}).Listen(t)}
	for _, n := range []string{"1", "2", "3"} {
		host := "10.0.0." + n
		pairs = append(pairs, host+":6379", "127.0.0.1:700"+n, host+":16379", "127.0.0.1:800"+n, host+":8379",
			ports.Cluster.Free(t))
	}
	return strings.NewReplacer(pairs...)
}

// TestProduction runs the settings and the drill of docs/PRODUCTION.md.
func TestProduction(t *testing.T) {
	tier.E2E(t) // a shell runs the commands
	t.Parallel()
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(readManual(t, "docs/PRODUCTION.md"), -1)
	if len(blocks) != 6 {
		t.Fatalf("the page has %d blocks, not the settings, the secrets, the formula and three steps", len(blocks))
	}
	settings := blocks[0]
	secrets := blocks[1]
	check := blocks[3]
	loseDisk := blocks[4]
	restoreCopy := blocks[5]
	local := onThisMachine(t)
	s := newStory(t)
	for _, n := range []string{"1", "2", "3"} {
		own := strings.NewReplacer("id 1", "id "+n, "listen 10.0.0.1", "listen 10.0.0."+n).Replace(settings)
		s.run(fmt.Sprintf("mkdir etc%s; cat >etc%[1]s/redoubt.conf <<'END'\n%sEND", n, local.Replace(own)))
	}
	s.run(local.Replace(secrets) + productionHosts)
	s.run("boot 1; boot 2; boot 3; until (unit 1 status) | grep -c shipping; do sleep 0.5; done")
	harness.MustContain(t, s.run(local.Replace(check)), "leader", "follower")
	harness.MustContain(t, s.run("redis-cli -p 7002 GET drill || true"), "NOAUTH")
	s.run("until live call CONFIG GET maxmemory | grep -cx 10737418240; do sleep 0.5; done")

	before := s.read("d1/NODE")
	value := regexp.MustCompile(`written at .*`).FindString(s.run(local.Replace(loseDisk)))
	if value == "" || s.read("d1/NODE") == before {
		t.Fatal("the node has not healed with the write that it missed")
	}
	harness.MustContain(t, s.run(local.Replace(restoreCopy)), "verified from", value)
	s.run("live status")
}

func TestProductionAlertsExist(t *testing.T) {
	names := regexp.MustCompile(`Redoubt[A-Z]\w+`).FindAllString(readManual(t, "docs/PRODUCTION.md"), -1)
	if len(names) != 5 {
		t.Errorf("the page names the alerts %v, not five", names)
	}
	for _, name := range names {
		harness.MustContain(t, readManual(t, "deploy/prometheus/alerts.yml"), "alert: "+name+"\n")
	}
}
