package main

import (
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"os"
	"time"
)

// sbom is a software bill of materials in the form of CycloneDX 1.5.
type sbom struct {
	Format     string       `json:"bomFormat"`
	Spec       string       `json:"specVersion"`
	Version    int          `json:"version"`
	Metadata   sbomMetadata `json:"metadata"`
	Components []component  `json:"components"`
}

type sbomMetadata struct {
	Timestamp string    `json:"timestamp"`
	Component component `json:"component"`
}

type component struct {
	Type       string     `json:"type"`
	Ref        string     `json:"bom-ref"`
	Name       string     `json:"name"`
	Version    string     `json:"version"`
	URL        string     `json:"purl,omitempty"`
	Licenses   []license  `json:"licenses,omitempty"`
	Properties []property `json:"properties,omitempty"`
}

type license struct {
	License struct {
		ID string `json:"id"`
	} `json:"license"`
}

type property struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// writeSBOM writes a bill of materials from the binary's embedded build information. CycloneDX has no algorithm name
// for go.sum's hash of hashes, so it is recorded as a property.
func writeSBOM(to, binary string, s buildVersion) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	modules, err := linked(".")
	if err != nil {
		return err
	}
	licences := make(map[string][]string)
	for _, m := range modules {
		licences[m.path] = m.ids()
	}
	b := sbom{Format: "CycloneDX", Spec: "1.5", Version: 1, Metadata: sbomMetadata{
		Timestamp: s.date.Format(time.RFC3339),
		Component: newComponent("application", info.Main.Path, s.version, []string{"Apache-2.0"}),
	}}
	b.Components = append(b.Components, newComponent("library", "std", info.GoVersion, licences["std"]))
	for _, module := range info.Deps {
		if module.Replace != nil {
			return fmt.Errorf("%s is replaced by %s: a release needs published modules",
				module.Path, module.Replace.Path)
		}
		c := newComponent("library", module.Path, module.Version, licences[module.Path])
		c.Properties = []property{{Name: "redoubt:go.sum", Value: module.Sum}}
		b.Components = append(b.Components, c)
	}
	data, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(to, append(data, '\n'), 0o644)
}

func newComponent(kind, name, version string, ids []string) component {
	c := component{Type: kind, Name: name, Version: version, URL: "pkg:golang/" + name + "@" + version}
	c.Ref = c.URL
	for _, id := range ids {
		l := license{}
		l.License.ID = id
		c.Licenses = append(c.Licenses, l)
	}
	return c
}
