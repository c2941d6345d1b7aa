// Moves ZooKeeper to new hosts. The hosts, and how to log in, are in the stack's configuration.
package main

import (
	"example.com/pulumi-zookeeper/sdk/go/zookeeper"
	"github.com/pulumi/pulumi/sdk/v3/go/pulumi"
	"github.com/pulumi/pulumi/sdk/v3/go/pulumi/config"
)

func main() {
	pulumi.Run(func(ctx *pulumi.Context) error {
		stack := config.New(ctx, "")
		var target zookeeper.Ensemble
		stack.RequireObject("target", &target)
		// These arguments have union types, which Go cannot express.
		var source, consumers map[string]any
		stack.RequireObject("source", &source)
		stack.RequireObject("consumers", &consumers)
		args := zookeeper.ZooKeeperMigrationArgs{
			Source:    pulumi.ToMap(source),
			Target:    pulumi.ToOutput(target).(zookeeper.EnsembleOutput),
			Consumers: pulumi.ToMap(consumers),
			Finalized: pulumi.Bool(stack.GetBool("finalized")),
		}
		if active := stack.Get("active"); active != "" {
			args.Active = pulumi.String(active)
		}

		migration, err := zookeeper.NewZooKeeperMigration(ctx, "zookeeper", &args)
		if err != nil {
			return err
		}
		ctx.Export("connectString", migration.ConnectString)
		ctx.Export("activeSide", migration.ActiveSide)
		ctx.Export("onDestroy", migration.OnDestroy)
		ctx.Export("report", migration.Report)
		return nil
	})
}
