"""Lists of attributes from Microsoft's schema (MS-ADA1 to MS-ADA3). They are complete, whatever the bridge reads."""


def names(text: str) -> frozenset[str]:
    return frozenset(text.lower().split())


# All 201 attributes with "isMemberOfPartialAttributeSet: TRUE". The global catalog has no others (MS-ADTS 3.1.1.1.8).
IN_CATALOG = names(
    """
    altSecurityIdentities c cACertificate cACertificateDN certificateTemplates cn dc description displayName
    distinguishedName dNSHostName driverName dSCorePropagationData flags frsComputerReference fRSMemberReference
    givenName gPLink groupType homePhone instanceType ipPhone isDeleted isRecycled keywords l lastLogonTimestamp
    lDAPDisplayName legacyExchangeDN location mail manager meetingBlob meetingDescription meetingName
    meetingProtocol member mS-SQL-Alias mS-SQL-Database mS-SQL-Name mS-SQL-Version msDRM-IdentityCertificate
    msDS-ApproximateLastLogonTimeStamp msDS-cloudExtensionAttribute1 msDS-cloudExtensionAttribute2
    msDS-cloudExtensionAttribute3 msDS-cloudExtensionAttribute4 msDS-cloudExtensionAttribute5
    msDS-cloudExtensionAttribute6 msDS-cloudExtensionAttribute7 msDS-cloudExtensionAttribute8
    msDS-cloudExtensionAttribute9 msDS-cloudExtensionAttribute10 msDS-cloudExtensionAttribute11
    msDS-cloudExtensionAttribute12 msDS-cloudExtensionAttribute13 msDS-cloudExtensionAttribute14
    msDS-cloudExtensionAttribute15 msDS-cloudExtensionAttribute16 msDS-cloudExtensionAttribute17
    msDS-cloudExtensionAttribute18 msDS-cloudExtensionAttribute19 msDS-cloudExtensionAttribute20 msDS-DeviceID
    msDS-DeviceObjectVersion msDS-DeviceOSType msDS-DeviceOSVersion msDS-DevicePhysicalIDs msDS-DeviceTrustType
    msDS-DrsFarmID msDS-EnabledFeature msDS-Entry-Time-To-Die msDS-ExternalDirectoryObjectId msDS-HABSeniorityIndex
    msDS-IsCompliant msDS-IsEnabled msDS-KeyPrincipalBL msDS-PhoneticCompanyName msDS-PhoneticDepartment
    msDS-PhoneticDisplayName msDS-PhoneticFirstName msDS-PhoneticLastName msDS-preferredDataLocation
    msDS-PrimaryComputer msDS-RegisteredOwner msDS-RegisteredUsers msDS-TrustForestTrustInfo msFVE-RecoveryGuid
    msFVE-VolumeGuid MSMQ-MulticastAddress MSMQ-SecuredSource mSMQAuthenticate mSMQBasePriority
    mSMQDependentClientServices mSMQDigests mSMQDigestsMig mSMQDsServices mSMQEncryptKey mSMQForeign
    mSMQInRoutingServers mSMQJournal mSMQLabel mSMQLabelEx mSMQOSType mSMQOutRoutingServers mSMQOwnerID
    mSMQPrivacyLevel mSMQQueueJournalQuota mSMQQueueNameExt mSMQQueueQuota mSMQQueueType mSMQRoutingServices
    mSMQServiceType mSMQSignCertificates mSMQSignCertificatesMig mSMQSignKey mSMQSites mSMQTransactional mSMQUserSid
    msPKI-Enrollment-Servers msPKI-Site-Name msRRASAttribute name netbootDUID netbootGUID netbootMachineFilePath
    nTSecurityDescriptor o objectCategory objectClass objectGUID objectSid otherIpPhone ou
    partialAttributeDeletionList partialAttributeSet pKICriticalExtensions pKIDefaultCSPs pKIDefaultKeySpec
    pKIEnrollmentAccess pKIExpirationPeriod pKIExtendedKeyUsage pKIKeyUsage pKIMaxIssuingDepth pKIOverlapPeriod
    possSuperiors primaryGroupID printColor printDuplexSupported printerName printMaxResolutionSupported
    printMediaReady printMemory printPagesPerMinute printRate printRateUnit printShareName printStaplingSupported
    proxiedObjectName rangeLower rangeUpper replPropertyMetaData replUpToDateVector repsFrom repsTo sAMAccountName
    sAMAccountType securityIdentifier serverName serviceBindingInformation serviceClassID serviceClassInfo
    serviceInstanceVersion servicePrincipalName shortServerName sIDHistory signatureAlgorithms sn st street subRefs
    systemPossSuperiors telephoneNumber trustAttributes trustDirection trustPartner trustType uNCName
    userAccountControl userCert userCertificate userPrincipalName userSMIMECertificate uSNChanged uSNCreated
    uSNLastObjRem versionNumber wellKnownObjects whenChanged whenCreated winsockAddresses
    """
)

# What each right lets an account read: the attributes with that attributeSecurityGuid (MS-ADTS 3.1.1.2.3.3).
RIGHTS = {
    "Read account restrictions": names(
        """
        accountExpires msDS-AllowedToActOnBehalfOfOtherIdentity msDS-User-Account-Control-Computed
        msDS-UserPasswordExpiryTimeComputed pwdLastSet userAccountControl userParameters
        """
    ),
    "Read logon information": names(
        """
        badPwdCount homeDirectory homeDrive lastLogoff lastLogon lastLogonTimestamp logonCount logonHours
        logonWorkstation profilePath scriptPath userWorkstations
        """
    ),
    "Read remote access information": names(
        """
        msds-tokenGroupNames msds-tokenGroupNamesGlobalAndUniversal msds-tokenGroupNamesNoGCAcceptable
        msNPAllowDialin msNPCallingStationID msRADIUSCallbackNumber msRADIUSFramedIPAddress msRADIUSFramedRoute
        msRADIUSServiceType tokenGroups tokenGroupsGlobalAndUniversal tokenGroupsNoGCAcceptable
        """
    ),
    "Read personal information": names(
        """
        assistant c facsimileTelephoneNumber homePhone homePostalAddress info internationalISDNNumber ipPhone l
        mobile msDS-cloudExtensionAttribute1 msDS-cloudExtensionAttribute2 msDS-cloudExtensionAttribute3
        msDS-cloudExtensionAttribute4 msDS-cloudExtensionAttribute5 msDS-cloudExtensionAttribute6
        msDS-cloudExtensionAttribute7 msDS-cloudExtensionAttribute8 msDS-cloudExtensionAttribute9
        msDS-cloudExtensionAttribute10 msDS-cloudExtensionAttribute11 msDS-cloudExtensionAttribute12
        msDS-cloudExtensionAttribute13 msDS-cloudExtensionAttribute14 msDS-cloudExtensionAttribute15
        msDS-cloudExtensionAttribute16 msDS-cloudExtensionAttribute17 msDS-cloudExtensionAttribute18
        msDS-cloudExtensionAttribute19 msDS-cloudExtensionAttribute20 msDS-ExternalDirectoryObjectId
        msDS-FailedInteractiveLogonCount msDS-FailedInteractiveLogonCountAtLastSuccessfulLogon
        msDS-GeoCoordinatesAltitude msDS-GeoCoordinatesLatitude msDS-GeoCoordinatesLongitude msDS-HostServiceAccount
        msDS-LastFailedInteractiveLogonTime msDS-LastSuccessfulInteractiveLogonTime msDS-SupportedEncryptionTypes
        mSMQDigests mSMQSignCertificates otherFacsimileTelephoneNumber otherHomePhone otherIpPhone otherMobile
        otherPager otherTelephone pager personalTitle physicalDeliveryOfficeName postalAddress postalCode
        postOfficeBox preferredDeliveryMethod primaryInternationalISDNNumber primaryTelexNumber registeredAddress st
        street streetAddress telephoneNumber teletexTerminalIdentifier telexNumber thumbnailPhoto userCert
        userCertificate userSharedFolder userSharedFolderOther userSMIMECertificate x121Address
        """
    ),
    "Read permissions": names("nTSecurityDescriptor"),
}
