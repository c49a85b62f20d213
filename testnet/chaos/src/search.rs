//! Tries many seeds, each in a process and a folder of its own.

use std::{
    collections::BTreeMap,
    env, fmt, fs, io,
    num::NonZeroUsize,
    ops::Range,
    path::{Path, PathBuf},
    process::{self, Command, Stdio},
    sync::Mutex,
    thread,
};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;

use crate::{
    devices::Devices,
    edges::Edges,
    machine::find_faketime,
    proto::{devices, edges, plan::Plan},
    run::{Programs, Run},
    sandbox, workloads,
};

/// The file in which a seed's process leaves its counts.
const TALLY: &str = "tally.json";
const FAILED: &str = "seeds that failed";

type Tally = BTreeMap<String, u64>;

/// Tries the aether program in settings, with faults and with an operator that seeds draw.
#[derive(Debug, Parser)]
#[command(name = "aether-chaos", version)]
pub struct Search {
    /// Seeds, such as 7 or 0..500, which leaves out 500
    #[arg(required = true, value_parser = parse_seeds)]
    seeds: Vec<Range<u64>>,
    /// The program to try [default: aether next to this program]
    #[arg(long, value_name = "FILE")]
    aether: Option<PathBuf>,
    /// The last release's program, which some seeds give to one node
    #[arg(long, value_name = "FILE")]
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
    /// Print the plans, and run nothing
    #[arg(long)]
    plans: bool,
    /// Keep all seeds' logs here [default: those of failed seeds, in a temporary folder]
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// Write how often each thing was done to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Run one seed in this process and folder
    #[arg(long, hide = true)]
    here: bool,
}

fn parse_seeds(text: &str) -> Result<Range<u64>> {
    let seeds = match text.split_once("..") {
        Some((first, end)) => first.parse()?..end.parse()?,
        None => text.parse()?..text.parse::<u64>()?.saturating_add(1),
    };
    ensure!(!seeds.is_empty(), "it has no seed: a range ends before its second number");
    Ok(seeds)
}

/// The error of a search that this machine lacks a tool for.
#[derive(Debug)]
pub struct MissingTool(&'static str);

impl fmt::Display for MissingTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

fn check_tools_of_edges() -> Result<()> {
    let no_sandbox = "edges need iproute2, nftables, and either root or user namespaces";
    ensure!(sandbox::enter(Path::new("true")).is_some(), MissingTool(no_sandbox));
    let has_pebble = Command::new("pebble").arg("-help").output().is_ok();
    ensure!(has_pebble, MissingTool("edges need pebble, the test authority: install it"));
    Ok(())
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
                _ => println!("{}", self.plan(seed)),
            });
            return Ok(true);
        }
        let no_linux = "trying seeds needs Linux: on this system, only --plans works";
        ensure!(cfg!(target_os = "linux"), MissingTool(no_linux));
        let programs = self.programs()?;
        if self.here {
            return self.run_here(programs);
        }
        match self.edges {
            true => check_tools_of_edges()?,
            false => self.name_omissions(),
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
        for (name, count) in total.iter().filter(|(name, _)| self.edges && !name.contains("seeds"))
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

    fn name_omissions(&self) {
        let has_sandbox = self.spaces || sandbox::enter(Path::new("true")).is_some();
        for (is_there, what) in [
            (has_sandbox, "cuts and full disks, which need namespaces, iproute2 and nftables"),
            (self.spaces || find_faketime().is_some(), "wrong clocks, which need faketime"),
            (self.old.is_some(), "nodes of the last release, whose program --old names"),
        ] {
            if !is_there && !self.drill {
                println!("left out: {what}");
            }
        }
    }

    fn run_here(&self, programs: Programs) -> Result<bool> {
        // The search holds the other end of stdin. If it dies, this process ends with its nodes.
        thread::spawn(|| {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            if sandbox::Sandbox::find().is_none() {
                let _ = sandbox::tool("sh", &["-c", &format!("kill -9 -{}", process::id())]);
            }
            process::exit(130);
        });
        let seed = self.seeds[0].start;
        let outcome = match (self.spaces, self.edges) {
            (true, _) => Devices::new(self.devices_plan(seed), programs)?.perform(),
            (_, true) => Edges::new(edges::Plan::draw(seed), &programs)?.perform(),
            _ => Run::new(self.plan(seed), programs)?.perform(),
        };
        fs::write(TALLY, serde_json::to_vec(&outcome.tally)?)?;
        Ok(outcome.has_passed)
    }

    fn devices_plan(&self, seed: u64) -> devices::Plan {
        if self.private { devices::Plan::draw_private(seed) } else { devices::Plan::draw(seed) }
    }

    fn run_apart(&self, seed: u64, programs: &Programs) -> Result<Tally> {
        let parent = self.data.clone().unwrap_or_else(env::temp_dir);
        fs::create_dir_all(&parent).with_context(|| format!("can't make {}", parent.display()))?;
        let mut folder = tempfile::TempDir::with_prefix_in(format!("chaos-{seed}-"), parent)?;
        let mut words = vec![seed.to_string(), format!("--aether={}", programs.current.display())];
        words.extend(programs.old.iter().map(|old| format!("--old={}", old.display())));
        words.extend(self.drill.then(|| "--drill".to_owned()));
        words.extend(self.spaces.then(|| "--spaces".to_owned()));
        words.extend(self.private.then(|| "--private".to_owned()));
        words.extend(self.edges.then(|| "--edges".to_owned()));

        let this = env::current_exe()?;
        let file = folder.path().join("history.txt");
        let report = fs::File::create(&file)?;
        let mut command = sandbox::enter(&this).unwrap_or_else(|| Command::new(&this));
        command.args(&words).arg("--here").current_dir(&folder);
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        command.stdin(Stdio::piped()).stdout(report.try_clone()?).stderr(report);
        let mut child = command.spawn()?;
        let _leash = child.stdin.take();
        let has_passed = child.wait()?.success();

        folder.disable_cleanup(!has_passed || self.data.is_some());
        let report = fs::read_to_string(file)?;
        if has_passed {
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
