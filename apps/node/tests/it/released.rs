//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_node::api::{
        Access, Blob, BlobAdded, BlobEvent, BlobPin, BlobsHeld, ClosedSpace, Dial, Document,
        DocumentAction, DocumentChange, DocumentCopy, DocumentEvent, DocumentOrigin, DocumentPatch,
        DocumentSplice, DocumentTurn, DocumentVersion, Group, GroupAgreed, GroupChange, GroupEntry,
        GroupEvent, GroupExpected, GroupLiar, GroupMember, GroupMembers, GroupMotion, GroupPage,
        GroupStatus, GroupSum, GroupSupport, GroupSwap, GroupTicket, Groups, Health, Instance,
        Item, Ledger, LedgerAccount, LedgerBlock, LedgerBlocks, LedgerCall, LedgerContent,
        LedgerPayment, LedgerPayments, LedgerStanding, LedgerTransaction, Ledgers, Level, MapBatch,
        MapEntry, MapEvent, MapPage, MemberChange, Mesh, NewGroup, NewLedger, NewPmap, NewSpace,
        NewStaking, NodeReply, Peer, PeerAccess, PeerState, Pmap, PmapMember, PmapMembers,
        PmapPage, PmapStatus, Pmaps, PresenceEvent, Present, Problem, Published, Services, Site,
        SitePurge, SiteReceipt, SiteRule, SiteServer, SiteSource, SiteWarmed, Space, SpaceAccess,
        SpaceCompacted, SpaceImported, SpaceMember, SpaceMembers, SpaceRole, SpaceStatus,
        SpaceTicket, Spaces, Status, Token, TopicEvent, Topics,
    };
};
const _: () = {
    use aether_node::cli::main;
};
const _: () = {
    use aether_node::config::{
        Access, Api, Auth, Blobs, Cdn, DEFAULT_API, Eviction, Given, Groups, KEYS, Key, Loaded,
        Log, LogFormat, Network, Preset, Roles, Settings, SettingsError, default_data,
        default_file, default_path, load,
    };
};
const _: () = {
    use aether_node::{
        ApiFile, Client, ClientError, ClientOptions, Events, GroupCall, PmapCall, ServiceCall,
        TlsFileError,
    };
};
