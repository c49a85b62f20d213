//! Arguments of `aether app`.

use std::{path::PathBuf, time::Duration};

use aether_node_frame::{
    settings::Flags,
    terminal::{Remote, whole_lifetime},
    typed,
};
use clap::{Args, Subcommand};

use super::grants::Target;

#[derive(Debug, Subcommand)]
pub enum AppCommand {
    /// Write a working app into a new folder
    New {
        /// The folder, whose name becomes the app's
        folder: PathBuf,
        /// Use React, TypeScript and Vite
        #[arg(long)]
        react: bool,
    },
    /// Serve a folder at http://NAME.localhost, and reload its pages on each change until Ctrl-C
    Run {
        #[command(flatten)]
        args: FolderArgs,
        /// Serve what a development server such as Vite's does, e.g. http://localhost:5173
        #[arg(long, value_name = "URL")]
        proxy: Option<String>,
    },
    /// Release a folder, and print a ticket for it and for all that the app is granted
    Publish {
        #[command(flatten)]
        args: FolderArgs,
        /// Print the app's lasting link, which also leads to later releases, instead of the ticket
        #[arg(long)]
        link: bool,
        /// Delete the earlier releases at once, instead of serving their files to pages that are
        /// still open
        #[arg(long)]
        drop_previous: bool,
    },
    /// Print the lasting link of an app
    Link(AppArgs),
    /// Fetch and serve the app of a ticket; with a link, install its later releases too
    #[command(visible_alias = "join")]
    Open {
        /// The ticket or link; `-` reads it from stdin
        ticket: String,
        /// The app's name on this node [default: the publisher's]
        #[arg(long)]
        name: Option<String>,
        /// Grant all that the ticket offers, instead of being asked in the browser
        #[arg(long)]
        accept: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Keep an app at its current release
    Unfollow(AppArgs),
    /// List the node's apps
    List(Remote),
    /// Show what an app may use and asks for, and its guests
    #[command(visible_alias = "status")]
    Show(AppArgs),
    /// Let an app use something; a space that the node lacks is created
    Grant {
        #[command(flatten)]
        args: GrantArgs,
        /// Let it only read
        #[arg(long)]
        read_only: bool,
    },
    /// Refuse what an app asks for
    Deny(GrantArgs),
    /// Take grants back, also from open pages
    Revoke(GrantArgs),
    /// Print a link with which somebody who has no node uses an app
    Invite {
        #[command(flatten)]
        args: GuestArgs,
        /// Let the guest only read
        #[arg(long)]
        read_only: bool,
        /// How long the link is valid, e.g. 7d [default: until it is revoked]
        #[arg(long, value_name = "TIME", value_parser = validity)]
        valid: Option<Duration>,
        /// Make a group link, by which this many people become guests under their own names
        #[arg(long, value_name = "COUNT", value_parser = typed::number::<u32>)]
        uses: Option<u32>,
    },
    /// Revoke a link, or remove a visitor who has signed up, by name or by id
    Uninvite {
        #[command(flatten)]
        args: GuestArgs,
        /// Also remove the values and files that they wrote
        #[arg(long)]
        erase: bool,
    },
    /// Let anybody read some of an app's grants without an invite; replaces the earlier terms
    Door(DoorArgs),
    /// List the visitors who have signed up
    Visitors(AppArgs),
    /// Let guests change only the keys that they wrote in some maps
    Protect {
        #[command(flatten)]
        of: AppArgs,
        /// The names of the maps, in any of the app's spaces
        #[arg(required = true)]
        maps: Vec<String>,
        /// Let them change all keys again
        #[arg(long)]
        off: bool,
    },
    /// Stop serving an app; its spaces stay
    Remove(AppArgs),
}

fn validity(text: &str) -> Result<Duration, String> {
    match whole_lifetime(text)? {
        Duration::ZERO => Err("the link would never work; omit the flag for no limit".to_owned()),
        time => Ok(time),
    }
}

fn quota(text: &str) -> Result<u64, String> {
    match typed::capacity(text)? {
        0 => Err("visitors could write nothing; omit --sign-up to let them only read".to_owned()),
        bytes => Ok(bytes),
    }
}

#[derive(Debug, Args)]
pub struct FolderArgs {
    /// The folder with index.html; node_modules and names that start with a dot are left out
    pub(super) folder: PathBuf,
    /// The app's name [default: the folder's, or its parent's for build, dist, out and public]
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Grant this at once, e.g. space:notes; may be repeated
    #[arg(long, value_name = "WHAT")]
    pub(super) grant: Vec<Target>,
    #[command(flatten)]
    pub(super) remote: Remote,
}

#[derive(Debug, Args)]
pub struct AppArgs {
    /// The app's name
    pub(super) app: String,
    #[command(flatten)]
    pub(super) remote: Remote,
}

#[derive(Debug, Args)]
pub struct GrantArgs {
    #[command(flatten)]
    pub(super) of: AppArgs,
    /// space:NAME, topic:NAME, service:NAME, ledger:NAME, chain:NAME, pipeline:NAME, origin:URL,
    /// blobs, spaces or invites
    #[arg(required = true)]
    pub(super) what: Vec<Target>,
}

#[derive(Debug, Args)]
pub struct DoorArgs {
    #[command(flatten)]
    pub(super) of: AppArgs,
    /// The grants that become public, e.g. space:board
    #[arg(required_unless_present = "shut")]
    pub(super) what: Vec<Target>,
    /// Let visitors choose a name, and then write too
    #[arg(long)]
    pub(super) sign_up: bool,
    /// The values and files that one visitor may have [default: 10MiB]
    #[arg(long, value_name = "SIZE", value_parser = quota)]
    pub(super) quota: Option<u64>,
    /// The keys, files and messages that one visitor may write in a minute [default: 60]
    #[arg(long, value_name = "COUNT", value_parser = typed::number::<u32>)]
    pub(super) rate: Option<u32>,
    /// The most visitors who can sign up [default: 10000]
    #[arg(long, value_name = "COUNT", value_parser = typed::number::<u32>)]
    pub(super) max_visitors: Option<u32>,
    /// Shut the door; those who have signed up get in again once it is opened
    #[arg(long, conflicts_with_all = ["what", "sign_up", "quota", "rate", "max_visitors"])]
    pub(super) shut: bool,
}

#[derive(Debug, Args)]
pub struct GuestArgs {
    #[command(flatten)]
    pub(super) of: AppArgs,
    /// A name for the guest
    pub(super) guest: String,
}

#[derive(Debug, Args)]
pub struct AppFlags {
    /// Serve an app to visitors who have an invite; may be repeated (apps.listen)
    #[arg(long, value_name = "APP=ADDR")]
    app: Vec<String>,
    /// Take visitors through the edge with this peer id or address (apps.edge)
    #[arg(long, value_name = "PEER")]
    app_edge: Option<String>,
    /// Take the visitors of other nodes' apps at this address (apps.edge_listen)
    #[arg(long, value_name = "ADDR")]
    app_edge_listen: Option<String>,
    /// Pass visitors on to a node, e.g. `PEER=https://*.ada.example`; may be repeated
    /// (apps.edge_for)
    #[arg(long, value_name = "PEER=URL")]
    app_edge_for: Vec<String>,
}

impl AppFlags {
    pub fn flags(&self) -> Flags {
        Flags::default()
            .list("--app", "apps.listen", &self.app)
            .text("--app-edge", "apps.edge", &self.app_edge)
            .text("--app-edge-listen", "apps.edge_listen", &self.app_edge_listen)
            .list("--app-edge-for", "apps.edge_for", &self.app_edge_for)
    }
}
