package main

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// notFromVariables are the settings that differ between the nodes of docker-compose.yml, or follow from its layout.
var notFromVariables = []string{
	"id", "cluster", "join", "shard-of", "advertise", "raft-advertise", "tls-advertise", "learner", "leader-priority",
	"data-dir", "raft-listen", "installation",
}

func TestComposePassesEverySetting(t *testing.T) {
	compose, err := os.ReadFile("../../docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	image, err := os.ReadFile("../../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	app := newParser(&cli{}).Model
	for _, group := range (manual{App: app}).Groups() {
		for _, setting := range group.Flags {
			name := setting.Envs[0]
			passed := regexp.MustCompile(`(?m)^ +` + name + `:(?: "\$\{` + name + `:?-(.*)\}")?$`).FindSubmatch(compose)
			inImage := regexp.MustCompile(`(?m)^(?:ENV)? +` + name + `=(\S+)`).FindSubmatch(image)
			switch want := !slices.Contains(notFromVariables, setting.Name); {
			case want != (passed != nil):
				t.Errorf("docker-compose.yml passes %s on: %v, want %v", name, !want, want)
			case want && inImage != nil && !slices.Equal(passed[1], inImage[1]):
				t.Errorf("docker-compose.yml erases the image's default of %s", name)
			}
		}
	}
	for _, note := range strayVariables(app, regexp.MustCompile(`REDOUBT_\w+`).FindAllString(string(compose), -1)) {
		t.Error(note)
	}
}

func TestSizeFromProfiles(t *testing.T) {
	for profiles, want := range map[string][2]int{
		"1x5": {1, 5}, "mine, 3x4": {3, 4},
		"": {}, "join": {}, "1x3,join": {}, "shards,1x3": {}, "1x3,1x5": {}, "1x0": {}, "*": {},
	} {
		var c cli
		_, err := newParser(&c).Parse([]string{"rollout", "apply", "--compose", "--profiles=" + profiles})
		got := [2]int{c.Rollout.Apply.Shards, c.Rollout.Apply.Replicas}
		if got != want || (err != nil) != (want == [2]int{}) {
			t.Errorf("%q gives %v and %v, want %v", profiles, got, err, want)
		}
	}
	for _, flags := range [][]string{{"--shards=1"}, {"--replicas=3"}, {"--profiles=1x5", "--replicas=3"}} {
		if _, err := newParser(&cli{}).Parse(append([]string{"rollout", "apply"}, flags...)); err == nil {
			t.Errorf("%v was accepted", flags)
		}
	}
}
