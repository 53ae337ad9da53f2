package cli

import (
	"strings"
	"text/template"

	"github.com/alecthomas/kong"

	"redoubt/internal/settings"
)

// manCmd prints the manual page. It is generated from the same definition as the help.
type manCmd struct{}

// Run is called by kong.
func (*manCmd) Run(ctx *kong.Context, built build) error {
	return manPage.Execute(ctx.Stdout, manual{ctx.Model, commandDocs(ctx.Model)[1:], built})
}

// manual is the data of the page.
type manual struct {
	App      *kong.Application
	Commands []commandDoc
	Build    build
}

// Day returns the day of the commit, or "".
func (m manual) Day() string {
	day, _, _ := strings.Cut(m.Build.Date, "T")
	return day
}

// settingGroup is a heading and its settings.
type settingGroup struct {
	Title string
	Flags []*kong.Flag
}

// Groups returns all settings of a node.
func (m manual) Groups() (groups []settingGroup) {
	for _, group := range settings.Groups() {
		g := settingGroup{Title: group.Title}
		for _, s := range group.Settings {
			if !s.Unlisted {
				g.Flags = append(g.Flags, findFlag(m.App.DefaultCmd.Flags, s.Name))
			}
		}
		groups = append(groups, g)
	}
	return groups
}

// Topics returns the texts of the help topics.
func (m manual) Topics() (texts []string) {
	for _, name := range topicNames {
		texts = append(texts, topics[name])
	}
	return texts
}

// own returns the flags of a command without the settings of a node, which the page lists once.
func own(s commandDoc) (flags []*kong.Flag) {
	for _, flag := range s.Flags {
		if flag.Group == nil && flag.Name != "help" && flag.Name != "version" {
			flags = append(flags, flag)
		}
	}
	return flags
}

// roff escapes a text for the page.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}

var manPage = template.Must(template.New("").Funcs(template.FuncMap{
	"roff":    roff,
	"own":     own,
	"upper":   strings.ToUpper,
	"example": func(name string) string { return strings.TrimRight(roff(examples[name]), "\n") },
	"title": func(topic string) string {
		title, _, _ := strings.Cut(topic, "\n")
		return title
	},
	"body": func(topic string) string {
		_, body, _ := strings.Cut(topic, "\n\n")
		return strings.TrimRight(roff(body), "\n")
	},
}).Parse(`{{define "flag"}}.TP
\fB{{roff (printf "--%s" .Name)}}\fR{{if not .IsBool}}=\fI{{roff .FormatPlaceHolder}}\fR{{end}}
{{roff .Help}}
{{end -}}
.TH REDOUBT 1 "{{.Day}}" "{{roff .Build.Version}}" "Redoubt"
.SH NAME
redoubt \- a replicated, durable store that speaks the Redis protocol
.SH SYNOPSIS
.B redoubt
.RI [ command ]
.RI [ flags ]
.SH DESCRIPTION
{{roff .App.Help}}
Without a command it runs a node.
.SH COMMANDS
{{range .Commands}}.SS "redoubt {{roff .Name}}"
{{roff .Help}}
{{range own .}}{{template "flag" .}}{{end}}{{if example .Name}}.PP
.nf
{{example .Name}}
.fi
{{end}}{{end}}.SH NODE SETTINGS
{{range .Groups}}.SS "{{roff .Title}}"
{{range .Flags}}{{template "flag" .}}{{end}}{{end}}{{range .Topics}}.SH {{title . | upper | roff}}
.nf
{{body .}}
.fi
{{end}}.SH SEE ALSO
.BR redis\-cli (1)
`))
