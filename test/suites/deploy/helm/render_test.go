package helm_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	charts "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
)

func parseValues(t *testing.T, text string) map[string]any {
	t.Helper()
	values, err := loader.LoadValues(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return values
}

// render returns the manifests of a release, as helm template does.
func render(t *testing.T, name, values string) (string, error) {
	t.Helper()
	return renderOffline(t, loadChart(t, chartDir), name, values)
}

// renderOffline renders a chart without access to the cluster.
func renderOffline(t *testing.T, chart *charts.Chart, name, values string) (string, error) {
	t.Helper()
	options := common.ReleaseOptions{Name: name, Namespace: namespace, IsInstall: true}
	return renderChart(t, engine.Engine{Strict: true}, chart, options, values)
}

func loadChart(t *testing.T, dir string) *charts.Chart {
	t.Helper()
	chart, err := loader.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return chart
}

func renderChart(
	t *testing.T, renderer engine.Engine, chart *charts.Chart, options common.ReleaseOptions, values string,
) (string, error) {
	t.Helper()
	if err := chartutil.ProcessDependencies(chart, parseValues(t, values)); err != nil {
		return "", err
	}
	all, err := util.ToRenderValues(chart, parseValues(t, values), options, nil)
	if err != nil {
		return "", err
	}
	files, err := renderer.RenderWithContext(context.Background(), chart, all)
	var manifests []string
	for _, file := range slices.Sorted(maps.Keys(files)) {
		if text := strings.TrimSpace(files[file]); text != "" && path.Ext(file) == ".yaml" {
			manifests = append(manifests, text+"\n")
		}
	}
	return strings.Join(manifests, "---\n"), err
}

// release has the objects that the chart renders.
type release []runtime.Object

// install renders the chart and decodes the result.
func install(t *testing.T, name, values string) release {
	t.Helper()
	text, err := render(t, name, values)
	if err != nil {
		t.Fatal(err)
	}
	return decode(t, text)
}

// decode decodes manifests. Unknown and duplicate fields are errors.
func decode(t *testing.T, text string) (r release) {
	t.Helper()
	scheme := runtime.NewScheme()
	kinds := runtime.NewSchemeBuilder(apps.AddToScheme, batch.AddToScheme, rbac.AddToScheme,
		core.AddToScheme, networking.AddToScheme, policy.AddToScheme, monitoring.AddToScheme)
	if err := kinds.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	for documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(text))); ; {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return r
		}
		object, _, decodeErr := decoder.Decode(document, nil, nil)
		if err := errors.Join(err, decodeErr); err != nil {
			t.Fatalf("%v in\n%s", err, document)
		}
		r = append(r, object)
	}
}

// all returns the objects of one kind.
func all[T runtime.Object](r release) (found []T) {
	for _, object := range r {
		if o, ok := object.(T); ok {
			found = append(found, o)
		}
	}
	return found
}
