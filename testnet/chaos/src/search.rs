//! Tries many seeds or one scenario, each in a process and a folder of its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs, io,
    num::NonZeroUsize,
    ops::Range,
    panic,
    path::{self, Path, PathBuf},
    process::{self, Command, Stdio},
    sync::Mutex,
    thread,
};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use tempfile::TempDir;

use crate::{
    devices::Devices,
    edges::Edges,
    needs::{self, Need},
    privacy::World,
    process::tool,
    proto::{devices, edges, plan::Plan, privacy},
    run::{Programs, Run},
    sandbox,
    scenarios::Scenario,
    workloads,
};

/// The file in which a seed's process leaves its counts.
const TALLY: &str = "tally.json";
const FAILED: &str = "seeds that failed";

type Tally = BTreeMap<String, u64>;

/// Tries the aether program in settings, with faults and with an operator that seeds draw.
#[derive(Debug, Parser)]
#[command(name = "aether-chaos", version, subcommand_negates_reqs = true)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
#[command(subcommand_value_name = "SCENARIO", subcommand_help_heading = "Scenarios")]
pub struct Search {
    #[command(subcommand)]
    scenario: Option<Scenario>,
    /// Seeds, such as 7 or 0..500, which leaves out 500
    #[arg(required = true, value_parser = parse_seeds)]
    seeds: Vec<Range<u64>>,
    /// The program to try [default: aether next to this program]
    #[arg(long, global = true, value_name = "FILE")]
    aether: Option<PathBuf>,
    /// The last release's program, which some seeds give to one node
    #[arg(long, global = true, value_name = "FILE")]
    old: Option<PathBuf>,
    /// How many seeds run at a time
    #[arg(long, value_name = "N", default_value = "3")]
    at_once: NonZeroUsize,
    /// Draw drills: a hasty operator's procedures for stores, sharded maps and the broker
    #[arg(long)]
    drill: bool,
    /// Draw devices that share a space, and sleep, are killed, restored, expelled and upgraded
    #[arg(long, conflicts_with = "drill")]
    spaces: bool,
    /// With --spaces: a person's private space, which a keeper and the words bring back in the end
    #[arg(long, requires = "spaces")]
    private: bool,
    /// Draw the edges of a site, whose visitors follow DNS; needs namespaces, nftables and pebble
    #[arg(long, conflicts_with_all = ["drill", "spaces", "old"])]
    edges: bool,
    /// Draw the private meshes of several accounts, with outsiders, tickets and upgrades
    #[arg(long, conflicts_with_all = ["drill", "spaces", "edges"])]
    private_mesh: bool,
    /// Print the plans, and run nothing
    #[arg(long)]
    plans: bool,
    /// Keep all seeds' logs here [default: those of failed seeds, in a temporary folder]
    #[arg(long, global = true, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// Write how often each thing was done, or a scenario's measurements, to this file
    #[arg(long, global = true, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Run in this process, and in that folder
    #[arg(long, global = true, hide = true)]
    here: Option<PathBuf>,
}

fn parse_seeds(text: &str) -> Result<Range<u64>> {
    let seeds = match text.split_once("..") {
        Some((first, end)) => first.parse()?..end.parse()?,
        None => text.parse()?..text.parse::<u64>()?.saturating_add(1),
    };
    ensure!(!seeds.is_empty(), "it has no seed: a range ends before its second number");
    Ok(seeds)
}

/// Returns a command that runs this program again, in new namespaces if the machine allows that.
fn child() -> Result<Command> {
    let this = env::current_exe()?;
    Ok(sandbox::enter(&this).unwrap_or_else(|| Command::new(&this)))
}

/// Ends a [`child`] from within, with all that it has started.
fn end_with_nodes() {
    if sandbox::Sandbox::find().is_none() {
        let _ = tool("sh", &["-c", &format!("kill -9 -{}", process::id())]);
    }
    process::exit(130);
}

impl Search {
    /// Tries the seeds, prints how each has ended, and returns whether all have passed. This
    /// executable is started again for each seed, and must parse its arguments into a `Search`.
    ///
    /// # Errors
    /// Fails if a program is missing, or a folder can't be written.
    pub fn run(&self) -> Result<bool> {
        let seeds = self.seeds.iter().cloned().flatten();
        if self.plans {
            seeds.for_each(|seed| match (self.spaces, self.edges) {
                (true, _) => println!("{}", self.devices_plan(seed)),
                (_, true) => println!("{}", edges::Plan::draw(seed)),
                _ if self.private_mesh => println!("{}", privacy::Plan::draw(seed)),
                _ => println!("{}", self.plan(seed)),
            });
            return Ok(true);
        }
        if let Some(folder) = &self.here {
            return self.run_here(folder);
        }
        if let Some(scenario) = &self.scenario {
            return self.run_scenario(scenario);
        }
        needs::LINUX.require()?;
        let programs = self.programs()?;
        if self.edges || self.private_mesh {
            needs::NAMESPACES.require()?;
        }
        if self.edges {
            needs::PEBBLE.require()?;
        }
        let seeds = Mutex::new(seeds);
        let next = || seeds.lock().expect("no worker panics").next();
        let work = || -> Result<Vec<Tally>> {
            std::iter::from_fn(next).map(|seed| self.run_apart(seed, &programs)).collect()
        };
        let tallies: Result<Vec<_>> = thread::scope(|scope| {
            let workers: Vec<_> = (0..self.at_once.get()).map(|_| scope.spawn(work)).collect();
            workers.into_iter().map(|worker| worker.join().expect("no worker panics")).collect()
        });
        let mut total = Tally::new();
        for (name, count) in tallies?.into_iter().flatten().flatten() {
            *total.entry(name).or_default() += count;
        }
        if let Some(file) = &self.json {
            let written = fs::write(file, serde_json::to_vec(&total)?);
            written.with_context(|| format!("can't write {}", file.display()))?;
        }
        let shows_counts = self.edges || self.private_mesh;
        for (name, count) in
            total.iter().filter(|(name, _)| shows_counts && !name.contains("seeds"))
        {
            println!("{count:8} {name}");
        }
        println!("{} of {} seeds failed", total[FAILED], total["seeds"]);
        Ok(total[FAILED] == 0)
    }

    fn plan(&self, seed: u64) -> Plan {
        let workloads = workloads::ALL.map(|workload| (workload.name(), workload.family()));
        if self.drill { Plan::drill(seed, &workloads) } else { Plan::draw(seed, &workloads) }
    }

    fn programs(&self) -> Result<Programs> {
        let find = |path: &Path, flag: &str| {
            let advice = || format!("can't find {}: name the program with {flag}", path.display());
            path.canonicalize().with_context(advice)
        };
        let beside = env::current_exe()?.with_file_name("aether");
        Ok(Programs {
            current: find(self.aether.as_ref().unwrap_or(&beside), "--aether")?,
            old: self.old.as_ref().map(|old| find(old, "--old")).transpose()?,
        })
    }

    fn run_here(&self, folder: &Path) -> Result<bool> {
        // The search holds the other end of stdin. If it dies, this process ends with its nodes.
        thread::spawn(|| {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            end_with_nodes();
        });
        let programs = self.programs()?;
        let json = self.json.as_ref().map(path::absolute).transpose()?;
        env::set_current_dir(folder)?;
        if let Some(scenario) = &self.scenario {
            // The other threads would wait for the one that has panicked.
            panic::set_hook(Box::new(|panic| {
                eprintln!("{panic}");
                end_with_nodes();
            }));
            let report = scenario.perform(programs);
            json.map(|file| report.write_json(&file)).transpose().context("can't write --json")?;
            return Ok(report.is_ok());
        }
        let seed = self.seeds[0].start;
        let outcome = match (self.spaces, self.edges) {
            (true, _) => Devices::new(self.devices_plan(seed), programs)?.perform(),
            (_, true) => Edges::new(edges::Plan::draw(seed), &programs)?.perform(),
            _ if self.private_mesh => World::new(privacy::Plan::draw(seed), &programs)?.perform(),
            _ => Run::new(self.plan(seed), programs)?.perform(),
        };
        fs::write(TALLY, serde_json::to_vec(&outcome.tally)?)?;
        Ok(outcome.has_passed)
    }

    fn devices_plan(&self, seed: u64) -> devices::Plan {
        if self.private { devices::Plan::draw_private(seed) } else { devices::Plan::draw(seed) }
    }

    fn new_folder(&self, name: &str) -> Result<TempDir> {
        let parent = self.data.clone().unwrap_or_else(env::temp_dir);
        fs::create_dir_all(&parent).with_context(|| format!("can't make {}", parent.display()))?;
        Ok(TempDir::with_prefix_in(format!("chaos-{name}-"), parent)?)
    }

    /// Runs a [`child`] in a folder, and returns whether it has passed.
    fn supervise(&self, command: &mut Command, folder: &mut TempDir) -> Result<bool> {
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(command, 0);
        let mut child = command.arg("--here").arg(folder.path()).stdin(Stdio::piped()).spawn()?;
        let _leash = child.stdin.take();
        let has_passed = child.wait()?.success();
        folder.disable_cleanup(!has_passed || self.data.is_some());
        Ok(has_passed)
    }

    fn run_scenario(&self, scenario: &Scenario) -> Result<bool> {
        self.programs()?;
        scenario.needs().into_iter().try_for_each(Need::require)?;
        let mut folder = self.new_folder(scenario.name())?;
        let has_passed = self.supervise(child()?.args(env::args_os().skip(1)), &mut folder)?;
        if !has_passed {
            println!("  the nodes' logs: {}", folder.path().display());
        }
        Ok(has_passed)
    }

    fn run_apart(&self, seed: u64, programs: &Programs) -> Result<Tally> {
        let mut folder = self.new_folder(&seed.to_string())?;
        let mut words = vec![seed.to_string(), format!("--aether={}", programs.current.display())];
        words.extend(programs.old.iter().map(|old| format!("--old={}", old.display())));
        words.extend(self.drill.then(|| "--drill".to_owned()));
        words.extend(self.spaces.then(|| "--spaces".to_owned()));
        words.extend(self.private.then(|| "--private".to_owned()));
        words.extend(self.edges.then(|| "--edges".to_owned()));
        words.extend(self.private_mesh.then(|| "--private-mesh".to_owned()));

        let this = env::current_exe()?;
        let file = folder.path().join("history.txt");
        let report = fs::File::create(&file)?;
        let mut command = child()?;
        command.args(&words).stdout(report.try_clone()?).stderr(report);
        let has_passed = self.supervise(&mut command, &mut folder)?;

        let report = fs::read_to_string(file)?;
        if has_passed {
            let omissions = report.lines().filter(|line| line.starts_with("omitted "));
            BTreeSet::from_iter(omissions).iter().for_each(|line| eprintln!("{line}"));
            println!("{}", report.lines().last().unwrap_or_default());
        } else {
            let logs = folder.path().display();
            let again = format!("{} {}", this.display(), words.join(" "));
            println!("\n{report}  the nodes' logs: {logs}\n  to repeat it: {again}\n");
        }
        let tally = fs::read(folder.path().join(TALLY)).unwrap_or_default();
        let mut tally: Tally = serde_json::from_slice(&tally).unwrap_or_default();
        tally.extend([("seeds".to_owned(), 1), (FAILED.to_owned(), u64::from(!has_passed))]);
        Ok(tally)
    }
}
