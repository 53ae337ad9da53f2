package cli

import (
	"strings"
	"text/template"

	"github.com/alecthomas/kong"
)

// completionCmd prints a script that completes commands, flags and their values. The scripts do not run the
// program, so that they can be made on another machine.
type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

// Run is called by kong.
func (c *completionCmd) Run(ctx *kong.Context) error {
	return completions.ExecuteTemplate(ctx.Stdout, c.Shell, commandDocs(ctx.Model))
}

var completions = template.Must(template.New("").Funcs(template.FuncMap{
	"takesFile": takesFile,
	"choices":   choices,
	"quote":     quote,
	"flags": func(all []commandDoc) (flags []*kong.Flag) {
		seen := make(map[string]bool)
		for _, s := range all {
			for _, flag := range s.Flags {
				if !seen[flag.Name] {
					seen[flag.Name] = true
					flags = append(flags, flag)
				}
			}
		}
		return flags
	},
	"topics":    func() []string { return topicNames },
	"condition": fishCondition,
}).Parse(bashCompletion + zshCompletion + fishCompletion))

// quote quotes a text as one word for a shell.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'"'"'`) + "'" }

// fishCondition returns the condition, in fish, that the command line so far names this command.
func fishCondition(s commandDoc) string {
	var c []string
	for name := range strings.FieldsSeq(s.Name) {
		c = append(c, "__fish_seen_subcommand_from "+name)
	}
	if len(s.Commands) > 0 {
		names := make([]string, len(s.Commands))
		for i, below := range s.Commands {
			names[i] = below.Name
		}
		c = append(c, "not __fish_seen_subcommand_from "+strings.Join(names, " "))
	}
	return strings.Join(c, "; and ")
}

const bashCompletion = `{{define "bash"}}# Completes redoubt in bash.
_redoubt() {
	local cur=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD-1]} at="" word words
	if [[ $before == = ]]; then
		before=${COMP_WORDS[COMP_CWORD-2]}
	elif [[ $cur == = ]]; then
		cur=""
	fi
	COMPREPLY=()
	case $before in
{{- range flags .}}{{if choices .}}
	--{{.Name}}) mapfile -t COMPREPLY < <(compgen -W "{{range choices .}}{{.}} {{end}}" -- "$cur"); return ;;
{{- else if takesFile .}}
	--{{.Name}}) compopt -o filenames; mapfile -t COMPREPLY < <(compgen -f -- "$cur"); return ;;
{{- else if not .IsBool}}
	--{{.Name}}) return ;;
{{- end}}{{end}}
	esac
	for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
		case "${at:+$at }$word" in
{{- range .}}{{if .Name}}
		"{{.Name}}") at="{{.Name}}" ;;
{{- end}}{{end}}
		esac
	done
	case $at in
{{- range .}}
	"{{.Name}}") words="{{range .Commands}}{{.Name}} {{end}}{{range .Flags}}--{{.Name}} {{end}}" ;;
{{- end}}
	esac
	case $at in
	completion) words="bash zsh fish $words" ;;
	help) words="{{range (index . 0).Commands}}{{.Name}} {{end}}{{range topics}}{{.}} {{end}}" ;;
	esac
	[[ $cur == -* ]] || words=${words%%--*}
	mapfile -t COMPREPLY < <(compgen -W "$words" -- "$cur")
}
complete -o default -F _redoubt redoubt
{{end}}`

const zshCompletion = `{{define "zsh"}}#compdef redoubt
# Completes redoubt in zsh.
_redoubt() {
	local at="" word
	local -a commands flags
	case ${words[CURRENT-1]} in
{{- range flags .}}{{if choices .}}
	--{{.Name}}) compadd -- {{range choices .}}{{.}} {{end}}; return ;;
{{- else if takesFile .}}
	--{{.Name}}) _files; return ;;
{{- else if not .IsBool}}
	--{{.Name}}) _message {{quote .Help}}; return ;;
{{- end}}{{end}}
	esac
	for word in "${(@)words[2,CURRENT-1]}"; do
		case "${at:+$at }$word" in
{{- range .}}{{if .Name}}
		"{{.Name}}") at="{{.Name}}" ;;
{{- end}}{{end}}
		esac
	done
	case $at in
{{- range .}}
	"{{.Name}}")
		commands=({{range .Commands}}
			{{printf "%s:%s" .Name .Help | quote}}{{end}})
		flags=({{range .Flags}}
			{{printf "--%s:%s" .Name .Help | quote}}{{end}}) ;;
{{- end}}
	esac
	case $at in
	completion) commands=(bash zsh fish) ;;
	help) commands=({{range (index . 0).Commands}}{{.Name}} {{end}}{{range topics}}{{.}} {{end}}) ;;
	esac
	if [[ ${words[CURRENT]} == -* ]]; then
		_describe -o flag flags
	elif (( $#commands )); then
		_describe command commands
	else
		_files
	fi
}
if [[ ${funcstack[1]} == _redoubt ]]; then
	_redoubt "$@"
else
	compdef _redoubt redoubt
fi
{{end}}`

const fishCompletion = `{{define "fish"}}# Completes redoubt in fish.
complete -c redoubt -e
{{range .}}{{$if := condition . | quote}}
{{- range .Commands}}complete -c redoubt -n {{$if}} -f -a {{.Name}} -d {{quote .Help}}
{{end}}{{range .Flags}}complete -c redoubt -n {{$if}} -l {{.Name}}
{{- if choices .}} -x -a {{range $i, $c := choices .}}{{if $i}}\ {{end}}{{$c}}{{end}}
{{- else if takesFile .}} -r -F{{else if not .IsBool}} -x{{end}} -d {{quote .Help}}
{{end}}{{end}}complete -c redoubt -n '__fish_seen_subcommand_from completion' -f -a 'bash zsh fish'
complete -c redoubt -n '__fish_seen_subcommand_from help' -f -a '{{range (index . 0).Commands}}{{.Name}} {{end}}{{range topics}}{{.}} {{end}}'
{{end}}`
