// sdk-generator python|go SCHEMA FOLDER writes a typed SDK with Pulumi's own generator, as `pulumi package add` does.
// The language hosts that the set-up builds are too old for that command.
package main

import (
	"encoding/json"
	"log"
	"os"
	"path/filepath"

	gogen "github.com/pulumi/pulumi/pkg/v3/codegen/go"
	"github.com/pulumi/pulumi/pkg/v3/codegen/python"
	"github.com/pulumi/pulumi/pkg/v3/codegen/schema"
)

func main() {
	language, schemaFile, folder := os.Args[1], os.Args[2], os.Args[3]
	text, err := os.ReadFile(schemaFile)
	must(err)
	var spec schema.PackageSpec
	must(json.Unmarshal(text, &spec))
	// Unlike ImportSpec, this checks the schema. Its warnings count, too.
	pkg, diagnostics, err := schema.BindSpec(spec, nil, schema.ValidationOptions{})
	must(err)
	if len(diagnostics) > 0 {
		log.Fatal(diagnostics)
	}
	pkg.SupportPack = true
	files, err := generate(language, pkg)
	must(err)
	for name, content := range files {
		path := filepath.Join(folder, name)
		must(os.MkdirAll(filepath.Dir(path), 0o755))
		must(os.WriteFile(path, content, 0o644))
	}
}

func generate(language string, pkg *schema.Package) (map[string][]byte, error) {
	if language == "go" {
		return gogen.GeneratePackage("pulumi", pkg, nil)
	}
	return python.GeneratePackage("pulumi", pkg, nil, nil)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
