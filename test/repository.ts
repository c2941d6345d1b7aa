/** Gives the tests of the installation a git URL. */
import { getCheckoutDir } from "./lab/layout";
import { runOrThrow } from "./lab/shell";

/**
 * Commits the checkout's files to a new bare repository. A URL of the checkout itself would install its last commit instead of
 * the code under test, and a copy of the sources may have no `.git`.
 * @returns the repository's URL, for `npm install`
 */
export async function createRepository(directory: string): Promise<string> {
  await runOrThrow(["git", "init", "--quiet", "--bare", directory]);
  const settings = ["user.name=Test", "user.email=test@example.com", "commit.gpgSign=false"];
  const git = ["git", "-C", getCheckoutDir(), `--git-dir=${directory}`, "--work-tree=."];
  git.push(...settings.flatMap((setting) => ["-c", setting]));
  await runOrThrow([...git, "add", "--all"]);
  await runOrThrow([...git, "commit", "--quiet", "--no-verify", "--message=Working tree"]);
  return `git+file://${directory}`;
}
